import { isDeepStrictEqual } from 'node:util';
import type { Execution } from '../execution/execution.ts';
import { runDry } from '../execution/run-dry.ts';
import type { Ending } from '../replay/ending.ts';
import { doubtfulEvents, tooManyReplays } from '../replay/hold.ts';
import { ignoreRejections } from '../replay/ignore-rejections.ts';
import { ReplayWithout, type Withheld } from '../replay/replay-without.ts';
import { StoredRun } from '../replay/stored-run.ts';
import type { Step } from '../steps/step.ts';
import { asCarried, type EndedMap } from '../steps/unread-events.ts';

type Continued = Extract<Ending, { kind: 'continued' }>;

interface Replayed {
  readonly replay: ReplayWithout;
  readonly ending: Ending;
  /** Whether the code has left out a step that had led to `continueAsNew`. */
  readonly skipsNeeded: boolean;
}

/** Each map and each other event costs replays of the whole journal. Only a resumed run may occupy a worker with more than so many. */
const MAX_REPLAYS = 256;

/**
 * Decides what `continueAsNew` does with the events that the round has taken. An event counts as received only if the call, its input
 * or a step that has led to the call depends on it, or on the `run.map` whose item it has ended, or if the code says so by awaiting its promise
 * again. One that no code has seen passes to the next round. Any other holds the run, because nothing tells a callback that has used an
 * event from one that has passed it to a race that was over.
 */
export async function carryEvents(execution: Execution, ending: Continued): Promise<Ending> {
  const { seen, unseen } = execution.unread.sort();
  const { isResumed, head } = execution.journal;
  const doubtful = await findDoubtful(execution, ending, seen);
  if (doubtful === undefined) return tooManyReplays(MAX_REPLAYS);
  const places = doubtful.map(({ place }) => place);
  if (places.length > 0 && !(isResumed && head!.doubted === places[0])) return doubtfulEvents(places);
  return { ...ending, unread: asCarried([...unseen, ...doubtful]) };
}

/**
 * Most events have led to the call directly. For the others, such as those of a `Promise.all`, a replay without the event decides.
 * Returns undefined if that takes too many replays.
 */
async function findDoubtful(
  execution: Execution,
  { input }: Continued,
  seen: Step[],
): Promise<Step[] | undefined> {
  const { definition, journal, unread } = execution;
  const { job } = journal;
  const replayed = async (withheld?: Withheld): Promise<Replayed | undefined> => {
    const stored = await journal.retryCall(() => StoredRun.read(journal.store, journal.id));
    if (stored === undefined) return undefined;
    const replay = new ReplayWithout(definition, stored, withheld);
    const ending = await ignoreRejections(() => runDry(replay));
    // A replay removes the records of the steps that it begins.
    return { replay, ending, skipsNeeded: unread.needsAny(stored.records.values()) };
  };
  const isAsBefore = ({ ending, skipsNeeded }: Replayed): boolean =>
    ending.kind === 'continued' && !skipsNeeded && isDeepStrictEqual(ending.input, input);
  let whole: Promise<Replayed | undefined> | undefined;
  // A difference proves nothing if a replay with the event has it too, as when the input contains the time.
  const controlFor = async ({ replay }: Replayed): Promise<Replayed | undefined> => {
    const control = await (whole ??= replayed());
    return control?.ending.kind === 'continued' && !replay.replacesStepOf(control.replay)
      ? control
      : undefined;
  };
  const dependsOn = async (without: Replayed | undefined): Promise<boolean> => {
    if (without === undefined || without.ending.kind === 'held' || isAsBefore(without)) return false;
    const control = await controlFor(without);
    if (control === undefined || control.skipsNeeded) return false;
    return without.ending.kind !== 'continued' || without.skipsNeeded || isAsBefore(control);
  };
  // If a map has won a race against a deadline, the code continues without it, so only the map's own turn shows a difference.
  const dependsOnMap = async (map: EndedMap): Promise<boolean> => {
    const without = await replayed({ map });
    if (await dependsOn(without)) return true;
    const control = await (whole ??= replayed());
    if (without === undefined || control?.ending.kind !== 'continued') return false;
    return unread.needsAny(without.replay.omittedAfter(map.order, control.replay));
  };
  // A second `await` blocks without the event. A race that the wait loses once more does not.
  const isAwaitedAgain = async (step: Step): Promise<boolean> => {
    if (!unread.isReadAgain(step)) return false;
    const without = await replayed({ place: step.place, isFromLaterReads: true });
    return without?.ending.kind === 'parked' && (await controlFor(without)) !== undefined;
  };
  let replays = 0;
  const isExhausted = (): boolean =>
    ++replays > MAX_REPLAYS && (!journal.isResumed || job.signal.aborted || job.workerStopped!.aborted);
  for (const next of unread.unsettled(seen)) {
    if (isExhausted()) return undefined;
    if ('lastOrders' in next) {
      if (await dependsOnMap(next)) for (const order of next.lastOrders) unread.noteNeeded(order);
    } else if ((await dependsOn(await replayed({ place: next.place }))) || (await isAwaitedAgain(next)))
      unread.noteNeeded(next.record!.order!);
  }
  return seen.filter((step) => !unread.isNeeded(step));
}
