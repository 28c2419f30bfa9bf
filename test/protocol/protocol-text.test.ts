// @shares-process
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import t from '../support/tap.ts';

import * as constants from '../../lib/protocol.ts';
import { Lane, PeerKind, SnapshotStatus } from '../../protocol/constants.ts';
import { ErrorCodes, errorCodeOfStatus } from '../../protocol/errors.ts';
import { documents, readDocument } from '../docs/support/fences.ts';

const text = readFileSync(resolve('protocol/PROTOCOL.md'), 'utf8');

t.test('the protocol lists every name with its number', async (t) => {
  const { CounterOp, Kind, LockOp, MapOp, ReadLevel, StackOp, Status } = constants;
  const rows = documents('protocol')
    .flatMap((page) => readDocument(page).split('\n'))
    .filter((line) => line.startsWith('|'));
  const has = (number: string, name: string): void => {
    t.ok(
      rows.some((row) => row.startsWith(`| ${number} | \`${name}\``)),
      `${number} ${name}`,
    );
  };
  const asHex = (number: number): string => `0x${number.toString(16).padStart(2, '0')}`;
  for (const [name, number] of [...Object.entries(Kind), ...Object.entries(PeerKind)])
    has(asHex(number), name);
  for (const table of [Status, StackOp, MapOp, LockOp, CounterOp, ReadLevel, Lane, SnapshotStatus]) {
    for (const [name, number] of Object.entries(table)) has(String(number), name);
  }
  for (const [key, limit] of Object.entries(constants.Limits)) {
    // The pages use the name that the limit has in the `welcome` frame.
    const name = key === 'maxSessionWindow' ? 'maxWindow' : key;
    const row = rows.find(
      (line) => line.includes(`\`${name}\``) && line.includes(limit.toLocaleString('en')),
    );
    t.ok(row, `${name} ${limit}`);
  }
});

t.test('the session in PROTOCOL.md is byte for byte the session of the test vectors', async (t) => {
  const { steps } = JSON.parse(readFileSync(resolve('protocol/vectors/session.json'), 'utf8')) as {
    steps: { from: string; hex: string }[];
  };
  const section = text.slice(text.indexOf('## 14.'), text.indexOf('## 15.'));
  const block = section.slice(section.indexOf('```') + 3, section.lastIndexOf('```'));
  const told: { from: string; hex: string }[] = [];
  for (const line of block.split('\n')) {
    if (/^[<>] /.test(line))
      told.push({ from: line.startsWith('>') ? 'client' : 'node', hex: line.slice(2) });
    else if (line.startsWith('  ')) told.at(-1)!.hex += line;
  }
  t.strictSame(
    told.map(({ from, hex }) => ({ from, hex: hex.replaceAll(' ', '') })),
    steps.map(({ from, hex }) => ({ from, hex })),
  );
});

t.test('docs/errors.md lists exactly the existing codes, each with an outcome', async (t) => {
  const page = readFileSync(resolve('docs/errors.md'), 'utf8');
  const codes = [...page.matchAll(/^### `(\w+)`$/gm)].map(([, code]) => code!);
  t.strictSame(codes.sort(), [...ErrorCodes].sort());
  const entries = [...page.matchAll(/^### `(\w+)`\n\nOutcome: (`not_applied`|`unknown`|either)\. \S/gm)];
  const outcomes = new Map(entries.map(([, code, outcome]) => [code, outcome]));
  for (const code of codes) t.ok(outcomes.has(code), `${code} has an outcome and a text`);
  t.equal(outcomes.get('OUTCOME_UNKNOWN'), '`unknown`');
});

t.test('each status that is a failure has an error code, and results have none', async (t) => {
  const { Status } = constants;
  for (const [name, status] of Object.entries(Status)) {
    const code = errorCodeOfStatus(status);
    if (status < Status.notFound || status === Status.exists) t.equal(code, undefined, name);
    else t.ok(ErrorCodes.includes(code!), name);
  }
});
