// @shares-process
import { connect } from 'node:net';
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeOpenSession, encodeValueFrame } from '../../../protocol/client/client-codec.ts';
import { endFrame } from '../../../protocol/client/client-frame.ts';
import { decodeKnownFields } from '../../../protocol/client/request-fields.ts';
import { Kind, MAX_TOKEN_LENGTH, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { Client } from '../../../lib/index.ts';
import { freePorts } from '../../support/free-ports.ts';
import { until } from '../../support/until.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { AuthFile } from './support/auth-file.ts';

const file = new AuthFile(t);
const token = file.add('operator', ['read', 'write', 'admin']);
const confinedToken = file.add('app', ['read', 'write']);
file.users['app']!.namespace = 'app';
file.write();
const { port } = await serveOneNode(t, { auth: file.path });

const objects = (count: number): object[] => Array.from({ length: count }, () => ({}));
const LARGE_TEXT = 'x'.repeat(1 << 20);

function frameOf(kind: Kind, body: unknown): Buffer {
  const out = new ByteWriter();
  encodeValueFrame(out, kind, 0, 1, body);
  return out.take();
}

/** Sends frames on a new connection, and returns the frame that follows for each. */
async function exchange(...frames: Buffer[]): Promise<BinaryClient['frames']> {
  const client = new BinaryClient(port);
  client.socket.write(Buffer.concat(frames));
  await client.frame(frames.length + 1);
  client.destroy();
  return client.frames.slice(1);
}

t.test('a login is limited in size, and only its known fields are decoded', async (t) => {
  const longest = '€'.repeat(MAX_TOKEN_LENGTH);
  const cases: [unknown, Status, RegExp?][] = [
    [{ more: objects(1000), token, later: 'x'.repeat(5000) }, Status.ok],
    [{ token: longest, namespace: longest }, Status.unauthorized],
    [{ token, more: 'x'.repeat(9000) }, Status.malformed, /the limit is 8192/],
    [{ token, more: objects(5000) }, Status.malformed, /more than 4096 keys and values/],
    [{ token: [token] }, Status.malformed, /"token" is missing or wrong/],
    [[token], Status.malformed, /not a map/],
  ];
  for (const [body, status, message] of cases)
    t.match(await exchange(frameOf(Kind.login, body)), [{ status, ...(message && { value: { message } }) }]);
  // The unknown field is a map whose key is a map, which no decoder accepts.
  const bytes = Buffer.concat([Buffer.from('82a178818001', 'hex'), encodeValue('a'), encodeValue('b')]);
  t.equal(decodeKnownFields(bytes, 0, bytes.length, 'test', ['a']).get('a'), 'b');
});

t.test('admin and session frames with too many values are refused before they are decoded', async (t) => {
  const refusal = { status: Status.malformed, value: { message: /more than 4096 keys and values/ } };
  const admin = frameOf(Kind.admin, { op: 'set', members: objects(5000) });
  t.match(await exchange(admin), [refusal]);
  t.match(await exchange(frameOf(Kind.login, { token }), admin), { 1: refusal });

  const out = new ByteWriter();
  encodeOpenSession(out, 2, {});
  out.position = WRITE_HEADER_BYTES;
  endFrame(out.bytes(encodeValue({ more: objects(5000) })), 0);
  t.match(await exchange(frameOf(Kind.login, { token: confinedToken }), out.take()), { 1: refusal });

  const members = Array.from({ length: 63 }, (_, i) => ({
    id: i + 1,
    peerAddress: `${'h'.repeat(500)}:${i + 1}`,
    zone: 'z'.repeat(60),
  }));
  const largest = { op: 'set', dryRun: true, voters: members.map(({ id }) => id), members };
  const [, answer] = await exchange(frameOf(Kind.login, { token }), frameOf(Kind.admin, largest));
  t.notMatch(answer, refusal, 'the largest change of members is decoded');
});

t.test('a large request is not buffered before a login, but may follow one at once', async (t) => {
  const push = pushFrame(2, 'a', LARGE_TEXT);
  t.match(await exchange(push.subarray(0, -1)), [{ kind: Kind.error, value: { code: 'UNAUTHENTICATED' } }]);
  t.match(await exchange(frameOf(Kind.login, { token }), push), { 1: { status: Status.ok, value: 1 } });

  const command = `*3\r\n$5\r\nLPUSH\r\n$1\r\na\r\n$${LARGE_TEXT.length}\r\n${LARGE_TEXT}`;
  const talk = async (input: string, expected: RegExp): Promise<void> => {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    let replies = '';
    socket.on('data', (chunk: Buffer) => (replies += chunk.toString())).write(input);
    await until('the replies', () => expected.test(replies));
    socket.destroy();
    t.pass(String(expected));
  };
  await talk(command, /^-NOAUTH/);
  await talk(`PING\r\nAUTH ${token}\r\n${command}\r\n`, /\+OK\r\n:2\r\n$/);
});

t.test('a missing token is reported as such, also if other addresses are down', async (t) => {
  const addresses = [port, ...(await freePorts(1))].map((one) => `127.0.0.1:${one}`);
  const refusal = await until('a refusal within the timeout', () =>
    Client.connect({ addresses, connectTimeoutMs: 500 }).then(
      () => null,
      (error: unknown) => (error as Error).message.includes('requires a login') && (error as Error),
    ),
  );
  t.match(refusal, { code: 'UNAUTHENTICATED' });
});
