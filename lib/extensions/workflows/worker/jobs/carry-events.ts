import { isDeepStrictEqual } from 'node:util';
import type { Execution } from '../execution/execution.ts';
import { runDry } from '../execution/run-dry.ts';
import type { Ending } from '../replay/ending.ts';
import { doubtfulEvents } from '../replay/hold.ts';
import { ReplayWithout } from '../replay/replay-without.ts';
import { StoredRun } from '../replay/stored-run.ts';
import type { Step } from '../steps/step.ts';
import { asCarried } from '../steps/unread-events.ts';

type Continued = Extract<Ending, { kind: 'continued' }>;

/** Each replay reads the whole journal. The events beyond this number stay in doubt. */
const MAX_REPLAYS = 256;

/**
 * Decides what `continueAsNew` does with the events that the round has taken. An event counts as received only if the call, or its
 * input, depends on it. One that no code has seen passes to the next round. Any other holds the run, because nothing tells a
 * callback that has used an event from one that has passed it to a race that was over.
 */
export async function carryEvents(execution: Execution, ending: Continued): Promise<Ending> {
  const { seen, unseen } = execution.unread.sort();
  const doubtful = await findDoubtful(execution, ending, seen);
  const places = doubtful.map(({ place }) => place);
  const { isResumed, head } = execution.journal;
  if (places.length > 0 && !(isResumed && head!.doubted === places[0])) return doubtfulEvents(places);
  return { ...ending, unread: asCarried([...unseen, ...doubtful]) };
}

/** Most events have led to the call directly. For the others, such as those of a `Promise.all`, a replay without the event decides. */
async function findDoubtful(execution: Execution, { input }: Continued, seen: Step[]): Promise<Step[]> {
  const { definition, journal, unread } = execution;
  const replay = async (withheld?: string): Promise<Ending | undefined> => {
    const stored = await journal.retryCall(() => StoredRun.read(journal.store, journal.id));
    return stored && runDry(new ReplayWithout(definition, stored, withheld));
  };
  let whole: Promise<Ending | undefined> | undefined;
  const dependsOn = async ({ place }: Step): Promise<boolean> => {
    const without = await replay(place);
    if (without === undefined || without.kind === 'held') return false;
    if (without.kind === 'continued' && isDeepStrictEqual(without.input, input)) return false;
    // The difference proves nothing if a replay with the event has it too, as when the input contains the time.
    const control = await (whole ??= replay());
    if (control?.kind !== 'continued') return false;
    return without.kind !== 'continued' || isDeepStrictEqual(control.input, input);
  };
  let replays = 0;
  // The latest come first, because each one that is needed settles those that have led to it.
  for (const step of seen.toReversed())
    if (!unread.isNeeded(step) && replays++ < MAX_REPLAYS && (await dependsOn(step)))
      unread.noteNeeded(step.record!.order!);
  return seen.filter((step) => !unread.isNeeded(step));
}
