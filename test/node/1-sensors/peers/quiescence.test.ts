// @shares-process
import t from '../../../support/tap.ts';
import type { RaftCore } from '../../../../lib/core/raft-core.ts';
import { Quiescence } from '../../../../lib/node/1-sensors/peers/liveness.ts';
import { TurnLoop } from '../../../../lib/node/0-base/loop/turn-loop.ts';
import { ManualRuntime, settle } from '../../support/snapshot-rig.ts';

const TIMEOUT_MS = 1000;

/** A leader that has heard from node 2 at 0 ms, and is silent from then on. */
function silentLeader() {
  const runtime = new ManualRuntime();
  const progress = { lastActiveMs: 0 };
  let wakes = 0;
  const core = {
    clock: () => undefined,
    quiescent: true,
    config: { members: [{ id: 1 }, { id: 2 }] },
    progressOf: (id: number) => (id === 2 ? progress : undefined),
    // While it is silent it takes all for alive that have agreed to that.
    isActive: () => true,
    wakeLeader: () => {
      wakes++;
      core.quiescent = false;
    },
  };
  const loop = new TurnLoop({
    core,
    log: { poll: () => undefined },
    runtime,
    failed: (error) => t.fail(error),
  });
  const quiescence = new Quiescence({
    core: core as unknown as RaftCore,
    loop,
    electionTimeoutMs: TIMEOUT_MS,
  });
  return { core, quiescence, loop, progress, runtime, wakes: () => wakes };
}

t.test('a node from which messages arrived lately is known to be alive without a request', async (t) => {
  const { quiescence, wakes } = silentLeader();
  t.ok(quiescence.knowsIfLive(2));
  await quiescence.confirmLiveness();
  t.equal(wakes(), 0);
});

t.test('a node that has been silent for longer is asked before a decision', async (t) => {
  const { quiescence, loop, progress, runtime, wakes } = silentLeader();
  runtime.advance(5 * TIMEOUT_MS);
  t.notOk(quiescence.knowsIfLive(2));
  t.equal(wakes(), 1);

  let confirmed = false;
  const confirming = quiescence.confirmLiveness().then(() => (confirmed = true));
  loop.callWatchers();
  await settle();
  t.notOk(confirmed, 'not before it has answered');
  progress.lastActiveMs = runtime.now();
  loop.callWatchers();
  await confirming;
  t.ok(quiescence.knowsIfLive(2));
  t.equal(wakes(), 1, 'a leader that is awake is not woken');
});
