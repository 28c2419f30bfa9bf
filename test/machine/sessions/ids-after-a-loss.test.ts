// @shares-process
// No job gets the id of one whose push was dropped: a later `cancel` would remove the wrong job.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { CLUSTER_FEATURES, supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { Restoration } from '../../../lib/machine/sessions/restoration.ts';
import type { ApplyMeta } from '../../../lib/machine/state-machine.ts';
import { Status } from '../../../protocol/constants.ts';
import { applyOne, chunked, collect } from '../support/run-machine.ts';

const PUSH = [QueueOp.push, 'q', 'job'];
const PUSH_THREE = [QueueOp.pushMany, 'q', [1, 2, 3]];
/** Its check fails, which it may not have done before the loss. */
const FAILING = [TransactionOp.commit, [[MapOp.expect, 'm', 'k', 7]], [PUSH]];
/** Beyond all ids that a cluster counts from 1. */
const FAR = 1e9;

const next = (state: ReplicatedState): ApplyMeta => ({
  index: state.appliedIndex + 1,
  timeMs: 0,
  revision: 0,
});
const push = (state: ReplicatedState): number => applyOne(state, { body: PUSH }).value as number;

function started(): ReplicatedState {
  const state = new ReplicatedState(builtInMachine());
  state.applyConfig(next(state), [...supportedFeatures(state.machine), ...CLUSTER_FEATURES]);
  return state;
}

async function restarted(old: ReplicatedState): Promise<ReplicatedState> {
  const state = new ReplicatedState(builtInMachine());
  await state.restore(chunked(collect(old.snapshot())));
  return state;
}

function refuse(state: ReplicatedState, body: unknown): number {
  state.refusals.agreed = [{ index: state.appliedIndex + 1, offset: 0 }];
  return applyOne(state, { body }).status;
}

/** Returns by how much a transaction that fails makes the ids skip. */
function skipOfFailure(state: ReplicatedState): number {
  const before = push(state);
  assert.equal(applyOne(state, { body: FAILING }).status, Status.conflict);
  return push(state) - before - 1;
}

await t.test('a refused command uses up the ids that it would have taken', async (t) => {
  const state = started();
  for (const [body, ids] of [
    [PUSH, 1],
    [PUSH_THREE, 3],
    [[TransactionOp.commit, [], [PUSH, [MapOp.put, 'm', 'k', 1], PUSH_THREE]], 4],
    [[MapOp.put, 'm', 'k', 1], 0],
  ] as const) {
    const before = push(state);
    t.equal(refuse(state, body), Status.refused);
    t.equal(push(state), before + ids + 1, JSON.stringify(body));
  }
});

await t.test(
  'after a refusal, ids skip ahead at a failure until the next leader, also across a snapshot',
  async (t) => {
    const old = started();
    t.equal(skipOfFailure(old), 0);
    refuse(old, PUSH);
    const [same, later] = [await restarted(old), await restarted(old)];
    t.ok(skipOfFailure(same) > FAR);
    later.applyEmpty(next(later), true);
    t.equal(skipOfFailure(later), 0);
  },
);

await t.test('a snapshot after lost entries has the ids that they have skipped', async (t) => {
  const old = started();
  push(old);
  old.applyRestoration(next(old), Restoration.afterLoss);
  const state = await restarted(old);
  t.ok(push(state) > FAR);
  t.equal(push(state), push(old) + 1);
});
