// @shares-process
// Sessions and idempotency keys belong to nobody: what SECURITY.md says of clients with the right to write, as it is.
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeCloseSession,
  encodeCommand,
  encodeLogin,
  encodeOpenSession,
} from '../../../protocol/client/client-codec.ts';
import { encodeKeyedCommand } from '../../protocol/support/request-frames.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { BinaryClient, type TestFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, errorOf } from '../support/http.ts';
import { AuthFile } from './support/auth-file.ts';

const file = new AuthFile(t);
const tokens = {
  ann: file.add('ann', ['write']),
  bob: file.add('bob', ['write']),
  reader: file.add('reader', ['read']),
};
file.write();
const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: file.path });
t.teardown(() => server.close());

const push = (value: string): Uint8Array => encodeValue([StackOp.push, 'jobs', value]);
const POP = encodeValue([StackOp.pop, 'jobs']);

type Send = (encode: (out: ByteWriter) => void) => Promise<TestFrame>;

/** Logs in, and returns a function that sends one frame and resolves to its answer. */
async function connectAs(token: string): Promise<Send> {
  const client = new BinaryClient(server.port);
  t.teardown(() => client.destroy());
  // The node greets first.
  let count = 1;
  const send: Send = (encode) => {
    const out = new ByteWriter(64);
    encode(out);
    client.socket.write(out.take());
    return client.frame(++count);
  };
  t.equal((await send((out) => encodeLogin(out, 1, token))).status, Status.ok);
  return send;
}

const [ann, bob, reader] = await Promise.all([tokens.ann, tokens.bob, tokens.reader].map(connectAs));

t.test(
  "who knows another's session number gets its answers and can end it, and nothing runs twice",
  async (t) => {
    const session = (await ann!((out) => encodeOpenSession(out, 2))).value as number;
    const pop = (out: ByteWriter): void => encodeCommand(out, 4, session, 2, 1, POP);
    await ann!((out) => encodeCommand(out, 2, 0, 0, 0, push('still there')));
    await ann!((out) => encodeCommand(out, 3, session, 1, 0, push('for ann')));
    t.equal((await ann!(pop)).value, 'for ann');
    t.equal((await reader!(pop)).status, Status.unauthorized, 'the right to write is needed for that');
    t.equal((await bob!(pop)).value, 'for ann');
    t.equal((await bob!((out) => encodeCommand(out, 4, 0, 0, 0, POP))).value, 'still there');
    t.equal((await bob!((out) => encodeCloseSession(out, 5, session))).status, Status.ok);
    t.equal((await ann!(pop)).status, Status.sessionExpired);
  },
);

t.test("who knows another's idempotency key gets its answer, over both protocols", async (t) => {
  await ann!((out) => encodeCommand(out, 6, 0, 0, 0, push('once')));
  const pop = (out: ByteWriter): void => encodeKeyedCommand(out, 7, Buffer.from('key'), POP);
  t.equal((await ann!(pop)).value, 'once');
  t.equal((await reader!(pop)).status, Status.unauthorized);
  t.equal((await bob!(pop)).value, 'once');
  const other = (out: ByteWriter): void => encodeKeyedCommand(out, 8, Buffer.from('key'), push('other'));
  t.equal((await bob!(other)).status, Status.keyReused);

  const popWith = (token: string) =>
    ask(server.port, '/v1/stacks/jobs/pop', {
      method: 'POST',
      headers: { authorization: `Bearer ${token}`, 'idempotency-key': 'key' },
    });
  t.match((await popWith(tokens.bob)).text, /once/);
  t.equal(errorOf(await popWith(tokens.reader)).code, 'UNAUTHORIZED');
});
