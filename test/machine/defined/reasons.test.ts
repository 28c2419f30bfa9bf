// @shares-process
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { collection, CommandError, type CordwoodError, defineMachine } from '../../../lib/index.ts';
import { REASON_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { attach } from '../../../lib/machine/lookups.ts';
import type { MachineContext, StateMachine } from '../../../lib/machine/state-machine.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

type Refusal = [message: string, reason?: string, isPrivate?: boolean];

/** Has a field of that name, and has never asked to send it. */
class Rejection extends CommandError {
  override readonly reason = 'private';
}

function refuse(_state: unknown, [message, reason, isPrivate]: Refusal): never {
  throw isPrivate === true ? new Rejection(message) : new CommandError(message, { reason });
}

const FORMS: Record<string, () => StateMachine> = {
  collections: () =>
    defineMachine({ name: 'm', collections: { a: collection() }, commands: { refuse }, queries: { refuse } }),
  'one value': () =>
    defineMachine({
      name: 'm',
      version: 1,
      initial: () => ({}),
      apply: (state, [, input]: [string, Refusal]) => refuse(state, input),
      query: (state, [, input]: [string, Refusal]) => refuse(state, input),
    }),
};

const told = (error: unknown): unknown[] => {
  const { code, outcome, message, reason } = error as CordwoodError;
  return [code, outcome, message, reason];
};
const SELF_TRADE = ['refuse', ['No.', 'self-trade']];
const TOLD = ['BAD_COMMAND', 'not_applied', 'No.', 'self-trade'];

for (const [form, machine] of Object.entries(FORMS)) {
  t.test(`a reason reaches the caller: ${form}`, async (t) => {
    const cluster = await SimulatedCluster.start({ machine });
    const client = cluster.client();
    const outcome = (call: Promise<unknown>): Promise<unknown> => cluster.settle(call.catch(told));
    t.strictSame(await outcome(client.send(SELF_TRADE, { idempotencyKey: 'k' })), TOLD);
    t.strictSame(await outcome(client.ask(SELF_TRADE)), TOLD);
    await t.rejects(cluster.settle(client.sendMany([SELF_TRADE])), {
      code: 'BAD_COMMAND',
      reason: 'self-trade',
      results: [{ reason: { reason: 'self-trade' } }],
    });
    t.strictSame(
      await outcome(client.send(['refuse', ['No order a\x1fself-trade']])),
      ['BAD_COMMAND', 'not_applied', 'No order a self-trade', undefined],
      'an input that a message quotes cannot pass for a reason',
    );
    t.match(await outcome(client.send(['refuse', ['No.', 7]])), { 3: '7' }, 'a number stops no node');

    for (const node of cluster.nodes) await cluster.settle(node.raft!.takeSnapshot());
    for (const node of cluster.nodes) node.crash(true);
    for (const node of cluster.nodes) node.start();
    await cluster.untilLeader();
    t.strictSame(await outcome(cluster.client().send(SELF_TRADE, { idempotencyKey: 'k' })), TOLD, 'a retry');
  });

  t.test(`below its level, a stored refusal has the bytes of 0.13.0: ${form}`, async (t) => {
    const answer = (method: 'apply' | 'query', engineLevel: number, sent: unknown = SELF_TRADE): unknown => {
      const made = machine();
      attach(made, { engineLevel, features: [], effects: null } as unknown as MachineContext, '');
      const [call, out] = [encodeValue(sent), new ByteWriter()];
      made[method](call, 0, call.length, out, { index: 1, timeMs: 1 });
      return decodeValue(out.take());
    };
    t.equal(answer('apply', REASON_LEVEL - 1), 'No.');
    t.equal(answer('apply', REASON_LEVEL - 1, ['refuse', ['a\x1fb']]), 'a\x1fb');
    for (const method of ['apply', 'query'] as const)
      t.equal(answer(method, REASON_LEVEL, ['refuse', ['No.', '', true]]), 'No.', 'the field of a subclass');
    t.equal(answer('apply', REASON_LEVEL), 'No.\x1fself-trade');
    t.equal(answer('query', REASON_LEVEL - 1), 'No.\x1fself-trade');
  });
}
