// Classes of programs have members of their own, whose names later releases have used, too.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { combine, type MachinePart, type Siblings, type StateMachine } from '../../../lib/machine/index.ts';
import { adapt } from '../../../lib/machine/published/adapt.ts';
import { MEMBER_FORMS } from '../../../lib/machine/published/member-forms.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { workMonitorOf } from '../../../lib/work-health/work-monitor.ts';
import { until } from '../../support/until.ts';

const warnings: string[] = [];
process.removeAllListeners('warning').on('warning', ({ message }) => warnings.push(message));

class Tally {
  readonly name = 'tally';
  readonly version = 1;
  #count = 0;

  apply(_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number {
    writeValue(out, ++this.#count);
    return 0;
  }

  query(_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number {
    writeValue(out, this.#count);
    return 0;
  }

  snapshot(): ReturnType<StateMachine['snapshot']> {
    const saved = Uint8Array.of(this.#count);
    return { chunks: () => [saved], release: () => undefined };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) this.#count = chunk[0] ?? this.#count;
  }
}

const FORMER_METHODS = ['attach', 'topicOf', 'supplies', 'prefetch', 'lacksMakesRoom', 'work'];
const NOT_FREE = ['oldestVersion', 'ops'];
const ALL_NAMES = [...Object.keys(MEMBER_FORMS), ...FORMER_METHODS, 'versions', 'nested'].filter(
  (name) => !NOT_FREE.includes(name),
);

function withMembers<T extends object>(machine: T, names: readonly string[], value: unknown): T {
  for (const name of names) Reflect.set(machine, name, value);
  return machine;
}

const called: string[] = [];
const method = (): never => {
  called.push(new Error().stack!);
  throw new Error('This is not a hook.');
};

const MACHINES: Record<string, () => StateMachine> = {
  'maps under every name': () => Object.freeze(withMembers(new Tally(), ALL_NAMES, new Map([['a', 1]]))),
  'lists under every name': () => withMembers(new Tally(), ALL_NAMES, [{ name: 'a', version: 7 }]),
  'methods under the names that were never published': () =>
    withMembers(new Tally(), [...FORMER_METHODS, 'versions', 'nested', 'pools'], method),
  'the same as the base and as a part': () => {
    const own = (): Tally =>
      withMembers(withMembers(new Tally(), FORMER_METHODS, method), ['versions', 'pools'], new Set([1]));
    return combine({
      name: 'tally',
      base: own(),
      parts: [Object.assign(own(), { name: 'part', ops: [500, 500] as const })],
    });
  },
};

for (const [kind, machineOf] of Object.entries(MACHINES))
  t.test(kind, async (t) => {
    const cluster = await NodeCluster.start(t, 1, { machineOf });
    const node = await cluster.leader();
    const client = Client.local(node);
    t.equal(await client.send('a', { idempotencyKey: 'first' }), 1);
    t.equal(await client.ask('a', { level: 'local' }), 1);
    node.snapshot();
    await until('the snapshot', () => node.status().snapshotIndex > 0);
    t.strictSame(
      [workMonitorOf(node)!.survey().queues, node.metrics().machine, node.failure, called],
      [[], {}, null, []],
    );
    await client.close();
  });

t.test('a subclass of a machine of this package is free to use the former names', async (t) => {
  const machineOf = (): StateMachine => withMembers(new StackMachine(), FORMER_METHODS, method);
  const client = Client.local(await (await NodeCluster.start(t, 1, { machineOf })).leader());
  const popped = client.stack('a').pop({ waitMs: 60_000 });
  await client.stack('a').push(1);
  t.strictSame([await popped, called], [1, []]);
  await client.close();
});

t.test('a machine without such members is used as it is, and a hidden member causes a warning', async (t) => {
  const machine = Object.assign(new Tally(), { ops: 0, versions: new Map(), join: 'x' });
  t.equal(adapt(machine), machine);
  t.match(warnings, [/"dueMs" of the machine "tally" is ignored/]);
});

t.test('join gets the siblings, unless it is evidently something else', async (t) => {
  const partWith = (members: object): MachinePart =>
    Object.assign(new Tally(), { ops: [500, 500] as const }, members);
  const combined = (members: object): unknown => combine({ name: 'all', parts: [partWith(members)] });
  const joined: unknown[] = [];
  combined({ join: (room: string, user: string) => joined.push([room, user]) });
  combined({ join: (room: string) => joined.push(room.trim()) });
  t.strictSame(joined, []);
  combined({ join: (siblings: Siblings) => joined.push(typeof siblings.ownerOf, typeof siblings.isActive) });
  t.strictSame(joined, ['function', 'function']);
  t.throws(() => combined({ join: method, stepsOf: () => [] }), /not a hook/);
});
