// @shares-process
// Recorded frames of protocol version 1 are still read as they were when they were sent.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { encodePreamble } from '../../protocol/client/client-codec.ts';
import { looksLikePeer } from '../../lib/transport/handshake.ts';
import { root } from '../support/root.ts';
import {
  decodeClientFrame,
  decodePeerFrame,
  type Fields,
  hex,
  jsonOf,
  unhex,
} from './support/vector-codec.ts';

interface Recorded {
  /** By whoever opened the connection, or by the other side. */
  readonly way: 'sent' | 'got';
  readonly hex: string;
  /** What the version that sent it reads in it. */
  readonly fields: Fields;
}

interface Recording {
  readonly client: readonly Recorded[];
  readonly peer: readonly Recorded[];
  readonly preambles: { readonly client: string; readonly peer: string };
}

const file = path.join(root, 'test', 'fixtures', 'frames-v1.json');
const recording = JSON.parse(readFileSync(file, 'utf8')) as Recording;

t.test('connections still begin with the recorded bytes', async (t) => {
  const { client, peer } = recording.preambles;
  t.equal(hex(encodePreamble()), client);
  t.ok(looksLikePeer(unhex(peer)));
});

for (const [who, decode] of [
  ['client', decodeClientFrame],
  ['peer', decodePeerFrame],
] as const) {
  t.test(`recorded frames of a ${who} are decoded as before`, async (t) => {
    for (const { way, hex, fields } of recording[who]) {
      const read: unknown = JSON.parse(JSON.stringify(jsonOf(decode(unhex(hex)))));
      t.strictSame(read, fields, `${way}: ${fields['kind']}`);
    }
  });
}
