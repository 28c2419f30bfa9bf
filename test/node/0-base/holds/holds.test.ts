// @shares-process
import t from '../../../support/tap.ts';
import { Status } from '../../../../protocol/constants.ts';
import { HoldWatch } from '../../../../lib/node/6-maintenance/hold-watch.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';
import type { NodeHold, RequestRefusal } from '../../../../lib/node/0-base/holds/node-hold.ts';
import { stateHolds } from '../../../../lib/node/0-base/holds/state-holds.ts';

const refusal = (message: string): RequestRefusal => ({ status: Status.busy, message });

function holdsOf(...all: Partial<NodeHold>[]): Holds {
  const holds = new Holds();
  for (const [i, hold] of all.entries())
    holds.register({ name: `hold ${i}`, why: () => 'a reason', ...hold });
  return holds;
}

t.test('one hold is enough to stop something, and it stops nothing else', async (t) => {
  const checks = [
    'stopsProposals',
    'stopsReads',
    'stopsSnapshots',
    'isOutOfService',
    'stopsLeading',
    'stopsLastSnapshot',
    'stopsNewVersion',
  ] as const;
  for (const check of checks) {
    let isInForce = true;
    const holds = holdsOf({ [check]: () => false }, {}, { [check]: () => isInForce });
    const stopped = (): string[] => checks.filter((one) => holds[one]);
    t.strictSame(stopped(), [check]);
    isInForce = false;
    t.strictSame(stopped(), []);
  }
});

t.test('the lowest index counts, and no hold is asked after one that stops all entries', async (t) => {
  for (const check of ['applyLimit', 'keepsLogAfter'] as const) {
    const lowest = (...indexes: number[]): number =>
      holdsOf(...indexes.map((index) => ({ [check]: () => index })))[check];
    t.strictSame([lowest(), lowest(9, 4, 7), lowest(0, NaN)], [Infinity, 4, 0]);
    t.throws(() => lowest(NaN), { name: 'InvariantError' });
  }
});

t.test('a client gets the error of the first hold in the stated order', async (t) => {
  for (const check of ['readRefusal', 'writeRefusal', 'proposalRefusal'] as const) {
    const holds = new Holds(['first', 'second']);
    const inForce = new Set(['unlisted', 'second', 'first']);
    for (const name of inForce)
      holds.register({ name, [check]: () => (inForce.has(name) ? refusal(name) : null) });
    for (const name of ['first', 'second', 'unlisted']) {
      t.strictSame(holds[check], refusal(name));
      inForce.delete(name);
    }
    t.equal(holds[check], null);
  }
});

t.test('a command must pass every check that is in force', async (t) => {
  const idle = { commandCheck: () => null };
  const below = (limit: number): Partial<NodeHold> => ({
    commandCheck: () => (bytes) => (bytes[0]! < limit ? refusal(`below ${limit}`) : null),
  });
  t.equal(holdsOf(idle, idle).commandCheck, null);
  const check = holdsOf(below(1), idle, below(2)).commandCheck!;
  t.strictSame(
    [0, 1, 2].map((byte) => check(Uint8Array.of(byte), 0, 1)),
    [refusal('below 1'), refusal('below 2'), null],
  );
});

t.test('a missing or duplicate hold violates an invariant', async (t) => {
  const holds = new Holds(['a', 'b']);
  holds.register({ name: 'a' });
  t.throws(() => holds.register({ name: 'a' }), { code: 'INTERNAL', message: /registered twice/ });
  t.throws(() => holds.assertComplete(), { code: 'INTERNAL', message: /not registered: b$/ });
  holds.register({ name: 'b' });
  t.doesNotThrow(() => holds.assertComplete());
});

t.test('the constraints of page repair have no default', async (t) => {
  t.throws(() => new Holds().repair, { code: 'INTERNAL', message: /has not registered its constraints/ });
});

t.test('the core and the pager restrict entries, reads and snapshots', async (t) => {
  const effectOf = (facts: object): unknown[] => {
    const state = { installing: false, failure: null, isBehind: false, lost: null, ...facts };
    const { applyLimit, stopsReads, stopsSnapshots } = holdsOf(
      ...stateHolds(state, { pager: state, doubts: { isAnyStored: false } }),
    );
    return [applyLimit, stopsReads, stopsSnapshots];
  };
  t.strictSame(effectOf({}), [Infinity, false, false]);
  t.strictSame(effectOf({ installing: true }), [0, true, true]);
  t.strictSame(effectOf({ lost: {}, failure: {} }), [0, true, true]);
  t.strictSame(effectOf({ failure: {} }), [Infinity, false, true]);
  t.strictSame(effectOf({ isBehind: true }), [0, false, false]);
});

t.test('a hold is reported after two sweeps, for as long as it delays something', async (t) => {
  const core = { commitIndex: 6 };
  const holds = holdsOf(
    { applyLimit: () => 5 },
    { applyLimit: () => 6 },
    { stopsReads: () => true, stopsSnapshots: () => true },
    { stopsProposals: () => true },
  );
  const batcher = { queuedCommands: 1 };
  const watch = new HoldWatch({ holds, core, applier: { applied: 5 }, pipeline: { batcher } });
  const messages = (): string[] => watch.findings().map(({ message }) => message);
  const ofReads = 'on hold at entry 6 (suspended: reads, snapshots): a reason';
  watch.sweep();
  t.strictSame(messages(), []);
  watch.sweep();
  t.strictSame(messages(), [
    'on hold at entry 6 (suspended: entries): a reason',
    ofReads,
    'on hold at entry 6 (suspended: writes): a reason',
  ]);
  core.commitIndex = 5;
  batcher.queuedCommands = 0;
  t.strictSame(messages(), [ofReads]);
});

t.test('holds decide whether a node is fit to lead, and who should succeed it', async (t) => {
  const fitnessOf = (hold: Partial<NodeHold>): unknown[] => {
    const { betterLeaders, isUnfitToLead } = holdsOf({ betterLeaders: () => [] }, hold);
    return [isUnfitToLead, betterLeaders];
  };
  t.strictSame(fitnessOf({}), [false, []]);
  t.strictSame(fitnessOf({ isOutOfService: () => true }), [true, []]);
  t.strictSame(fitnessOf({ betterLeaders: () => [3] }), [true, [3]]);
  t.strictSame(fitnessOf({ stopsLeading: () => true }), [true, []]);
});
