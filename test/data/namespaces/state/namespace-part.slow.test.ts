// @shares-process
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { BULL_OP } from '../../../../lib/extensions/bullmq/state/calls.ts';
import { CounterOp } from '../../../../lib/data/counters/operations.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { MapOp } from '../../../../lib/data/maps/operations.ts';
import { NamespaceOp } from '../../../../lib/data/namespaces/operations.ts';
import { NamespacePart } from '../../../../lib/data/namespaces/state/namespace-part.ts';
import { QueueOp } from '../../../../lib/data/queues/operations.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { nestedIn } from '../../../../lib/machine/nested.ts';
import { combine } from '../../../../lib/machine/combined/combine.ts';
import { hashSnapshot } from '../../../../lib/machine/index.ts';
import { askMachine, type StateMachine } from '../../../../lib/machine/state-machine.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { IN_NAMESPACE_OP, MAX_NAMESPACES } from '../../../../protocol/namespaces.ts';

const within = (namespace: string, request: unknown): unknown[] => [IN_NAMESPACE_OP, namespace, request];

class Run {
  readonly machine: StateMachine;
  readonly features: string[] = [];
  readonly meta = { index: 1, timeMs: 1000, revision: 0 };

  constructor(machine = builtInMachine(), features = machine.features!) {
    this.machine = machine;
    this.activate(features);
  }

  activate(features: readonly string[]): void {
    this.features.push(...features);
    for (const feature of features) this.machine.activate!(feature);
  }

  send(command: unknown): [status: number, answer: unknown] {
    const [bytes, out] = [command instanceof Uint8Array ? command : encodeValue(command), new ByteWriter()];
    this.meta.revision++;
    return [this.machine.apply(bytes, 0, bytes.length, out, this.meta), decodeValue(out.take())];
  }

  ask(query: unknown): [status: number, answer: unknown] {
    const [bytes, out] = [encodeValue(query), new ByteWriter()];
    return [askMachine(this.machine, bytes, 0, bytes.length, out, this.meta), decodeValue(out.take())];
  }

  /** Returns a replica that has started from a snapshot, as a node makes it. */
  async restored(): Promise<Run> {
    const other = new Run(builtInMachine(), []);
    const view = this.machine.snapshot();
    const chunks = Array.from(view.chunks(), (chunk) => Uint8Array.from(chunk));
    view.release();
    other.machine.restoreFeatures!(this.features);
    await other.machine.restore(
      (async function* () {
        yield* chunks;
      })(),
      view.version ?? this.machine.version,
    );
    other.activate(this.features);
    Object.assign(other.meta, this.meta);
    return other;
  }

  get hash(): string {
    return hashSnapshot(this.machine.snapshot());
  }
}

t.test('a replica that starts from a snapshot continues like the others', async (t) => {
  const run = new Run();
  for (const name of ['b', 'a', 'x'.repeat(64), 'gone']) {
    run.send(within(name, [StackOp.push, 's', name]));
    run.send(within(name, [MapOp.put, 'm', 'k', name, null, 500]));
    run.send(within(name, [LockOp.acquire, 'l', 'ann', 9000]));
  }
  run.send([NamespaceOp.drop, 'gone']);
  const other = await run.restored();
  t.equal(other.hash, run.hash);
  for (const replica of [run, other]) {
    t.equal(replica.machine.dueMs!(), 1500);
    replica.machine.tick!({ ...replica.meta, timeMs: 1500, newLeader: false });
    t.equal(replica.machine.dueMs!(), 10_000);
    t.strictSame(replica.send(within('a', [StackOp.rename, 's', 't'])), [Status.ok, 1]);
    t.strictSame(replica.send(within('gone', [CounterOp.addExpiring, 'c', 2, 10])), [Status.ok, [2, 10]]);
    t.equal(replica.machine.dueMs!(), 1010);
    t.strictSame(replica.ask(within('b', [StackOp.top, 's'])), [Status.ok, 'b']);
    t.equal(replica.ask(within('b', [MapOp.get, 'm', 'k']))[0], Status.notFound);
  }
  t.equal(other.hash, run.hash);
});

t.test(
  'a feature reaches the machines that were made before it, after it, and from a snapshot',
  async (t) => {
    const later = builtInMachine().features!.filter((feature) => feature.startsWith('counter'));
    const run = new Run(
      builtInMachine(),
      builtInMachine().features!.filter((feature) => !later.includes(feature)),
    );
    const add = (name: string): unknown[] => within(name, [CounterOp.add, 'c', 1]);
    t.equal(run.send(add('before'))[0], Status.badCommand);
    const bytes = encodeValue(add('before'));
    t.equal(run.machine.featureOf!(bytes, 0, bytes.length), 'counter', 'the leader activates it first');
    for (const replica of [await run.restored(), run]) {
      replica.activate(later);
      for (const name of ['before', 'after']) t.strictSame(replica.send(add(name)), [Status.ok, 1]);
    }
  },
);

t.test('a watcher hears that its namespace was dropped, and no other does', async (t) => {
  const run = new Run();
  const changes = (name: string): unknown[] => within(name, [MapOp.changes, 'm', null, 1]);
  run.send(within('a', [MapOp.put, 'm', 'k', 1]));
  run.send([NamespaceOp.drop, 'a']);
  for (const replica of [await run.restored(), run]) {
    t.equal(replica.ask(changes('a'))[0], Status.compacted);
    t.equal(replica.ask(changes('b'))[0], Status.ok);
    replica.send(within('a', [MapOp.put, 'm', 'other', 1]));
    t.equal(replica.ask(changes('a'))[0], Status.compacted);
  }
});

t.test('no job id is given twice, however often its namespace is dropped', async (t) => {
  const push = (run: Run, name: string): unknown => run.send(within(name, [QueueOp.push, 'q', 0]))[1];
  const add = (run: Run, name: string): unknown =>
    run.send(within(name, [BULL_OP, 'add', ['bull:q', [[null, 'job', '{}', '{}', 1000, null]]]]))[1];
  let run = new Run();
  t.strictSame([push(run, 'a'), push(run, 'a'), add(run, 'a')], [1, 2, ['1']]);
  run.send([NamespaceOp.drop, 'a']);
  run = await run.restored();
  const wait = (name: string): unknown => {
    const bytes = encodeValue(within(name, [QueueOp.job, 'q', 2, 500]));
    return run.machine.waitMs!(bytes, 0, bytes.length, 0);
  };
  t.strictSame([wait('a'), wait('b')], [0, 500], 'whoever waits for a result hears that the job is gone');
  t.strictSame([push(run, 'a'), push(run, 'b')], [3, 1]);
  const other = await run.restored();
  for (const replica of [run, other]) {
    t.strictSame([add(replica, 'a'), add(replica, 'a')], [['3'], ['4']]);
    replica.send([NamespaceOp.drop, 'a']);
    replica.send(within('a', [CounterOp.add, 'c', 1]));
    replica.send([NamespaceOp.drop, 'a']);
  }
  t.equal(other.hash, run.hash);
  for (let i = 0; i < MAX_NAMESPACES; i++) {
    run.send(within(`n${i}`, [CounterOp.add, 'c', 1]));
    run.send([NamespaceOp.drop, `n${i}`]);
  }
  t.equal(push(await run.restored(), 'a'), 5, 'also when its name is forgotten');

  const earlier = new Run(
    builtInMachine(),
    run.features.filter((feature) => feature !== 'namespace.level:3'),
  );
  push(earlier, 'a');
  earlier.send([NamespaceOp.drop, 'a']);
  t.equal(push(earlier, 'a'), 1, 'entries of earlier levels replay as they did');
});

t.test('cron schedules of each namespace reach the leader', async (t) => {
  const run = new Run();
  for (const name of ['a', 'b']) run.send(within(name, [QueueOp.schedule, 'q', 's', '* * * * *', name]));
  const { calendar } = run.machine;
  for (const wallMs of [30_000, 60_000])
    for (const command of calendar!.commandsAt(wallMs)) run.send(command);
  t.strictSame([calendar!.commandsAt(60_001), calendar!.nextMs], [[], 120_000]);
  for (const name of ['a', 'b'])
    t.equal((run.send(within(name, [QueueOp.take, 'q']))[1] as unknown[])[4], name);
});

t.test('the size of a namespace counts every data type, and falls when it is emptied', async (t) => {
  const run = new Run();
  const size = (): number => nestedIn(run.machine)!.bytesOf('a');
  for (const [add, remove] of [
    [
      [StackOp.create, 's'],
      [StackOp.drop, 's'],
    ],
    [
      [MapOp.put, 'm', 'k', 1],
      [MapOp.delete, 'm', 'k'],
    ],
    [
      [LockOp.acquire, 'l', 'ann', 9000],
      [LockOp.release, 'l', 'ann'],
    ],
    [
      [CounterOp.add, 'c', 1],
      [CounterOp.delete, 'c'],
    ],
    [
      [QueueOp.push, 'q', 1],
      [QueueOp.drop, 'q'],
    ],
  ]) {
    run.send(within('a', add));
    t.ok(size() > 0, String(add));
    run.send(within('a', remove));
    run.machine.tick!({ ...run.meta, newLeader: false });
    t.strictSame([size(), run.machine.storedBytes], [0, 0]);
  }
});

t.test('namespaces are limited, and only those that have changed are asked for timers', async (t) => {
  let asked = 0;
  const newMachine = (): StateMachine =>
    Object.assign(combine({ name: 'inner', parts: [] }), { dueMs: () => (asked++, null) });
  const run = new Run(combine({ name: 'outer', parts: [new NamespacePart(newMachine)] }));
  for (let i = 0; i < MAX_NAMESPACES; i++) run.send(within(`n${i}`, 0));
  t.strictSame(run.send(within('more', 0)), [Status.limit, ['tooManyNamespaces', MAX_NAMESPACES]]);
  for (const name of ['default', '', 'a b', 'x'.repeat(65)])
    t.equal(run.send(within(name, 0))[0], Status.badCommand, name);
  run.machine.dueMs!();
  asked = 0;
  run.send(within('n7', 0));
  t.strictSame([run.machine.dueMs!(), run.machine.calendar!.isEmpty, asked], [null, true, 1]);
  t.equal(run.send([NamespaceOp.drop, 'n7'])[0], Status.ok);
  run.send(within('more', 0));
  t.strictSame(run.ask([NamespaceOp.namespaces, 'm']), [Status.ok, [['more', 0, 1]]]);
});
