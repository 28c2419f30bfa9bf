// @shares-process
import t from '../support/tap.ts';
import { Client, defineMachine, RaftNode, StackMachine } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { simulate } from '../../lib/testing.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';

async function errorOf(call: () => unknown): Promise<unknown> {
  try {
    await call();
  } catch (error) {
    return error;
  }
  throw new Error('it was accepted');
}

t.test(
  'each wrong option or argument has the code BAD_OPTION and is a TypeError or RangeError',
  async (t) => {
    const cluster = await NodeCluster.start(t, 1);
    const node = await cluster.leader();
    const client = Client.local(node);
    t.teardown(() => client.close());
    const wrong: Record<string, () => unknown> = {
      'option of a node': () => RaftNode.start({ idd: 1 } as never),
      'option of a server': () => startServer({ node, listen: { port: 0 }, limit: {} } as never),
      'option of a client': () => Client.local(node, { timeout: 1 } as never),
      'limit of a machine': () => new StackMachine({ maxStack: 1 } as never),
      'value of a limit': () => new StackMachine({ maxStacks: 0 }),
      machine: () => defineMachine({ name: 'm', version: 1 } as never),
      'option of a simulation': () => simulate({ seedz: 1 } as never),
      'option of a call': () => client.stack('s').push(1, { timeout: 1 } as never),
      'time limit': () => client.stack('s').push(1, { timeoutMs: -1 }),
      'type of a time limit': () => client.stack('s').push(1, { timeoutMs: '1' as never }),
      signal: () => client.stack('s').push(1, { signal: new AbortController() as never }),
      key: () => client.stack('s').push(1, { idempotencyKey: '' }),
      'read level': () => client.stack('s').top({ level: 'none' as never }),
      bytes: () => client.command('text' as never),
      value: () => client.stack('s').push(() => undefined),
      count: () => client.stack('s').popMany(-1),
      listener: () => client.on('leader', 1 as never),
    };
    for (const [name, call] of Object.entries(wrong)) {
      const error = await errorOf(call);
      t.match(error, { code: 'BAD_OPTION', outcome: 'not_applied' }, name);
      t.ok(error instanceof TypeError || error instanceof RangeError, name);
    }
  },
);

t.test('a BAD_OPTION is both a CordwoodError and a TypeError, unlike other errors', async (t) => {
  const bad = new CordwoodError('BAD_OPTION', 'wrong');
  t.ok(bad instanceof CordwoodError && bad instanceof TypeError && bad instanceof Error);
  t.ok(CordwoodError.is(bad));
  t.equal(bad.name, 'CordwoodError');
  t.equal(bad.constructor, CordwoodError);
  const busy: unknown = new CordwoodError('BUSY', 'full');
  t.ok(busy instanceof CordwoodError && !(busy instanceof TypeError));
  t.notOk(new TypeError('other') instanceof CordwoodError);
  class Own extends CordwoodError {}
  t.ok(new Own('BUSY', 'full') instanceof Own);
  t.ok(new Own('BAD_OPTION', 'wrong') instanceof Own);
  t.notOk(busy instanceof Own);
});
