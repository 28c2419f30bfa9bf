import { Clocks, type History } from '../../../backup/object-names.ts';
import { CLOCK_STEP_MS, wallTimeOf } from '../../../backup/wall-times.ts';
import { pause } from '../../../util/runtime.ts';
import type { LeaderTerm } from './leader-term.ts';

const TASK = 'recording clock readings';
const LOOK_MS = 1_000;
const RETRY_MS = 5_000;

/** Records each change of the difference between the cluster's clock and the wall clocks, until `ended` aborts. */
export async function shipClockReadings(
  leader: LeaderTerm,
  history: History,
  signal: AbortSignal,
  ended: AbortSignal,
): Promise<void> {
  const { clock, runtime, wallClocks } = leader.node;
  const repository = leader.repository.with({ signal });
  let timeMs = clock.read();
  let clocks = await leader.persist(TASK, RETRY_MS, signal, () => Clocks.all(repository, history));
  for (;;) {
    // Any change happened after the previous check, so the reading gets the time of that check.
    const reading = { timeMs, wallMs: Math.max(0, Math.round(timeMs - wallClocks.offsets().clusterMs)) };
    timeMs = clock.read();
    if (Math.abs(reading.wallMs - wallTimeOf({ clocks }, reading.timeMs)) >= CLOCK_STEP_MS) {
      await leader.persist(TASK, RETRY_MS, signal, () =>
        repository.put(Clocks.nameOf(history, reading), new Uint8Array(0)),
      );
      clocks = [reading];
    }
    if (ended.aborted) return;
    await pause(runtime, LOOK_MS, ended);
  }
}
