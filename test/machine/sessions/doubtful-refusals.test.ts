// @shares-process
// A refusal at the limit of stacks is longer in a log of 0.10.0, so that a session or the keys are full earlier.
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { TransactionPart } from '../../../lib/data/transactions/state/transaction-part.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { LOG_RELEASE_VARIABLE } from '../../../lib/machine/sessions/doubtful-refusals.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { defaultSessionLimits, type SessionLimits } from '../../../lib/machine/sessions/session-table.ts';
import { stateHolds } from '../../../lib/node/0-base/holds/state-holds.ts';
import { RecordBuffer } from '../../../lib/node/2-batch-writes/record-buffer.ts';
import { PastState } from '../../../lib/restore/replay/past-state.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { EntryKind } from '../../../lib/core/types.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { FLAGS_AT } from '../../../protocol/client/write-frame.ts';
import { Kind, RECORD_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import { crcOf, readRecordHeader, writeRecordHeader } from '../../../protocol/record.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import {
  applyOne,
  ask,
  chunked,
  collect,
  frame,
  keyed,
  responses,
  type Write,
} from '../support/run-machine.ts';
import { open, pop, push, sizeOf } from '../support/state-calls.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const DOUBT = { code: 'INCOMPATIBLE_VERSION', message: /All data is kept.*CORDWOOD_LOG_RELEASE=0\.10\.0/ };
/** Its response has 38 bytes, and 50 in a log of 0.10.0. */
const TOO_MANY = [StackOp.push, 'another stack', 1];
const oneStack = (): StackMachine => new StackMachine({ maxStacks: 1 });

function answer(t: Test, release: string): void {
  process.env[LOG_RELEASE_VARIABLE] = release;
  t.teardown(() => Reflect.deleteProperty(process.env, LOG_RELEASE_VARIABLE));
}

function stateWith(limits: Partial<SessionLimits>): ReplicatedState {
  const state = new ReplicatedState(oneStack(), limits);
  applyOne(state, { body: [StackOp.create, 's'] });
  return state;
}

/** Each ends with the size of the stack, which is the first number for 0.10.0 and the second for other releases. */
const LOGS: Record<string, readonly [() => ReplicatedState, number, number]> = {
  maxSessionBytes: [
    () => {
      const state = stateWith({ maxSessionBytes: 45 });
      const session = open(state);
      applyOne(state, { session, seq: 1, body: TOO_MANY });
      applyOne(state, push(session, 2, 'value'));
      return state;
    },
    0,
    1,
  ],
  maxAnswerBytes: [
    () => {
      const state = stateWith({ maxAnswerBytes: 5095 });
      const [other, session] = [open(state), open(state)];
      applyOne(state, push(0, 0, new Uint8Array(5000)));
      applyOne(state, pop(session, 1));
      applyOne(state, { session: other, seq: 1, body: TOO_MANY });
      applyOne(state, push(session, 2, 'value'));
      return state;
    },
    0,
    1,
  ],
  maxKeyBytes: [
    () => {
      const state = stateWith({ maxKeyBytes: 300 });
      const pushOnce = keyed('a', [StackOp.push, 's', 'value']);
      for (const write of [pushOnce, keyed('b', TOO_MANY), pushOnce]) applyOne(state, write);
      return state;
    },
    2,
    1,
  ],
};

for (const [limit, [run, ...sizes]] of Object.entries(LOGS)) {
  t.test(`a replay stops where ${limit} would decide differently`, async (t) => {
    t.throws(run, DOUBT);
    answer(t, 'yes');
    t.throws(run, DOUBT, 'also if the answer is no version');
  });
  for (const [i, release] of ['0.10.0', '0.13.0'].entries())
    t.test(`${limit} decides as it did in ${release}`, async (t) => {
      answer(t, release);
      t.equal(sizeOf(run()), sizes[i]);
    });
}

t.test('refusals that were acknowledged, or are far from a limit, raise no doubt', async (t) => {
  const state = stateWith({ maxSessionBytes: 100, maxAnswerBytes: 5000 });
  const [session, other] = [open(state), open(state)];
  for (let seq = 1; seq <= 3000; seq++) {
    applyOne(state, { session, seq, window: 0, body: TOO_MANY });
    applyOne(state, keyed(`key ${seq}`, TOO_MANY));
    applyOne(state, push(other, seq, seq, 0));
  }
  t.equal(sizeOf(state), 3000);
});

t.test('the refusal of a transaction counts, and has the text of 0.10.0', async (t) => {
  const run = (): unknown => {
    const machine = combine({ name: 'stack', base: oneStack(), parts: [new TransactionPart()] });
    const state = new ReplicatedState(machine, { maxSessionBytes: 45 });
    state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(machine));
    const session = open(state);
    applyOne(state, { body: [StackOp.create, 's'] });
    const { value } = applyOne(state, { session, seq: 1, body: [TransactionOp.commit, [], [TOO_MANY]] });
    return [value, applyOne(state, push(session, 2, 'value')).status];
  };
  t.throws(run, DOUBT);
  answer(t, '0.10.0');
  t.strictSame(run(), [[0, 'The stacks have reached their limit of 1 stacks.'], Status.sessionFull]);
});

/** Lets leaders write batches without `PLAIN_REFUSALS`, as earlier releases did. */
function withoutFlag(t: Test): void {
  const seal = Reflect.get(RecordBuffer.prototype, 'seal');
  RecordBuffer.prototype.seal = function (this: RecordBuffer, batch, index, term): void {
    const { slab, offset, bodyBytes } = batch;
    const body = offset + RECORD_HEADER_BYTES;
    const flags = slab.bytes[body + FLAGS_AT]!;
    seal.call(this, batch, index, term);
    slab.bytes[body + FLAGS_AT] = flags;
    const bodyCrc = crcOf(slab.bytes, body, body + bodyBytes);
    writeRecordHeader(slab.bytes, offset, { ...readRecordHeader(slab.bytes, offset)!, bodyCrc });
  };
  t.teardown(() => (RecordBuffer.prototype.seal = seal));
}

/** In a log of 0.10.0, the push waits, the pop finds nothing, and the repeated push leaves the value on the stack. */
async function writeDoubtfulLog(t: Test, first?: (cluster: SimulatedCluster) => Promise<unknown>) {
  const usual = { ...defaultSessionLimits };
  Object.assign(defaultSessionLimits, { maxSessionBytes: 45 });
  t.teardown(() => Object.assign(defaultSessionLimits, usual));
  const options = { snapshotLogBytes: 64 << 20 };
  const stops: Error[] = [];
  const onDiverged = (_: number, error: Error): void => void stops.push(error);
  const cluster = await SimulatedCluster.start({
    machine: oneStack,
    awaitsCommit: true,
    options,
    onDiverged,
  });
  await cluster.send(StackOp.create, 's');
  await first?.(cluster);
  const send = (write: Write): Promise<{ status: number; value: unknown }> =>
    cluster.settle(
      cluster.callAt(cluster.leader!, (raft) => {
        const [bytes, out] = [frame(write), new ByteWriter()];
        return new Promise((resolve) => {
          raft.submit(bytes, 0, bytes.length, { out, flush: () => resolve(responses(out.take())[0]!) });
        });
      }),
    );
  const session = (await send({ kind: Kind.openSession })).value as number;
  await send({ session, seq: 1, distance: 1, body: TOO_MANY });
  const statuses = [];
  for (const write of [push(session, 2, 'value'), pop(0, 0), push(session, 2, 'value', 0)])
    statuses.push((await send({ ...write, distance: write.session === 0 ? 0 : 1 })).status);
  await cluster.run(500);
  return { cluster, statuses, stops };
}

async function sizesAfterRestart(cluster: SimulatedCluster): Promise<unknown[]> {
  for (const node of cluster.nodes) node.crash(false);
  for (const node of cluster.nodes) node.start();
  await cluster.run(5000);
  return cluster.nodes.map(({ raft }) => (raft === null ? 'stopped' : sizeOf(raft[INTERNALS].state)));
}

t.test('nodes never doubt what this release wrote, also after a snapshot in the same term', async (t) => {
  const { cluster, statuses } = await writeDoubtfulLog(t, (each) =>
    each.settle(Promise.all(each.nodes.map((node) => each.callAt(node, (raft) => raft.takeSnapshot())))),
  );
  t.strictSame(statuses, [Status.ok, Status.ok, Status.ok]);
  t.strictSame(await sizesAfterRestart(cluster), [0, 0, 0]);
  answer(t, '0.10.0');
  t.strictSame(await sizesAfterRestart(cluster), [0, 0, 0], 'an answer that was left set changes nothing');
});

t.test('nodes never doubt entries that they receive live', async (t) => {
  withoutFlag(t);
  const { cluster, statuses } = await writeDoubtfulLog(t);
  t.strictSame(statuses, [Status.ok, Status.ok, Status.ok]);
  t.ok(await cluster.agree());
});

for (const [release, statuses, size] of [
  ['0.10.0', [Status.notYet, Status.empty, Status.ok], 1],
  ['0.13.0', [Status.ok, Status.ok, Status.ok], 0],
] as const)
  t.test(`nodes stop at a doubtful log of ${release}, and continue with the answer`, async (t) => {
    withoutFlag(t);
    answer(t, release);
    // A node reads the variable when it starts, so this cluster behaves like that release.
    const { cluster, stops, ...log } = await writeDoubtfulLog(t);
    t.strictSame(log.statuses, statuses);
    answer(t, '');
    for (let starts = 0; starts < 2; starts++) {
      const sizes = await sizesAfterRestart(cluster);
      t.ok(sizes.filter((each) => each === 'stopped').length >= 2, sizes.join());
      t.match(stops.splice(0)[0], DOUBT);
    }
    answer(t, release);
    t.strictSame(await sizesAfterRestart(cluster), [size, size, size]);
    for (const node of cluster.nodes)
      await cluster.settle(cluster.callAt(node, (raft) => raft.takeSnapshot()));
    answer(t, '');
    t.strictSame(
      await sizesAfterRestart(cluster),
      [size, size, size],
      'after a snapshot, no answer is needed',
    );
  });

t.test('no snapshot hides a doubtful refusal, until the replay is over', async (t) => {
  const state = stateWith({});
  const core = { installing: false };
  const isHeld = (): boolean => stateHolds(core, state).some((hold) => hold.stopsSnapshots?.());
  t.equal(isHeld(), false);
  applyOne(state, { session: open(state), seq: 1, body: TOO_MANY });
  t.equal(isHeld(), true);
  state.doubts.stopWatching();
  t.equal(isHeld(), false);
});

t.test('the replay of a backup makes the same check', async (t) => {
  const usual = { ...defaultSessionLimits };
  Object.assign(defaultSessionLimits, { maxSessionBytes: 45 });
  t.teardown(() => Object.assign(defaultSessionLimits, usual));
  const base = stateWith({});
  const session = open(base);
  const content = collect(base.snapshot());
  const index = base.appliedIndex + 1;
  const batch = Buffer.concat([frame({ session, seq: 1, body: TOO_MANY }), frame(push(session, 2, 'value'))]);
  const sizeInBackup = async (): Promise<unknown> => {
    const [past, machine] = [new PastState(), oneStack()];
    t.teardown(() => past.close());
    await past.load(
      {
        machine: machine.name,
        features: [],
        hasAnswers: false,
        bytes: content.length,
        content: () => chunked(content),
        entries: () => [
          { first: index, last: index, bytes: encodeRecord(EntryKind.batch, 1, index, 0, batch) },
        ],
      },
      machine,
    );
    return ask(machine, [StackOp.size, 's']).value;
  };
  await t.rejects(sizeInBackup(), DOUBT);
  answer(t, '0.10.0');
  t.equal(await sizeInBackup(), 0);
  answer(t, '0.11.0');
  t.equal(await sizeInBackup(), 1);
});
