import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { activeTraceparent } from '../../../../util/open-telemetry.ts';
import { cancelChildren, clearInPieces } from '../../client/run-changes.ts';
import {
  CANCEL_PLACE,
  hasFailed,
  type Head,
  lowestVersionOf,
  namesOf,
  parsePlace,
  type StepRecord,
} from '../../layout.ts';
import { collectDoneChildren, retryChild, unheardFailures } from '../execution/children.ts';
import type { WorkerContext } from '../context.ts';
import { Journal } from '../execution/journal.ts';
import type { HoldCause } from '../replay/hold.ts';
import type { Adoption } from '../replay/stored-run.ts';
import { nextPlace } from '../steps/empty-waits.ts';
import { modeOf } from '../deployment/adoption.ts';
import { verdictOn } from '../deployment/verdict.ts';

const RESET_AT_ONCE = 500;

type Preparation = 'ready' | 'changed' | HoldCause;

/** Makes the next of the changes that must come before the code runs. After one, the journal must be loaded again. */
export async function prepare(context: WorkerContext, journal: Journal, head: Head): Promise<Preparation> {
  const { round = 0 } = head;
  const earlier =
    round === 0 ? undefined : [...journal.records.keys()].find((place) => !place.startsWith(`${round}/`));
  if (earlier !== undefined) return clearRoundOf(context, journal, earlier);
  if (head.isDeclared !== true && (await adopt(context, journal, head))) return 'changed';
  if (head.retryFrom !== undefined || head.retrySteps !== undefined)
    return prepareRetry(context, journal, head);
  if (head.isCancelling === true && head.undoFrom === undefined) return prepareUndo(context, journal, head);
  if (head.isResumed === true) return prepareResumption(context, journal, head);
  return updateHead(context, journal, head);
}

/** If the code fits an unmarked run, this marks it as declared and stores its adoption. Resolves to whether it has. */
async function adopt(context: WorkerContext, journal: Journal, head: Head): Promise<boolean> {
  // `updateHead` marks a run without steps, in the commit that stores its version.
  if (journal.steps === 0) return false;
  let adoption: Adoption | undefined;
  if (modeOf(journal) !== 'declared') {
    const verdict = await journal.retryCall(() => verdictOn(context, journal.id));
    if (verdict === undefined || verdict.hold !== undefined) return false;
    ({ adoption } = verdict);
    // The code is blocked at a step with `added: true`, after which it may still need an adoption.
    if (adoption === undefined && verdict.added?.size) return false;
  }
  await waive(journal, adoption?.waived ?? []);
  await change(journal, head, { isDeclared: true, additions: adoption?.additions });
  return true;
}

/** Deletes the records of the round that `place` belongs to. */
async function clearRoundOf({ store }: WorkerContext, journal: Journal, place: string): Promise<'changed'> {
  const { id, job, keys } = journal;
  const prefix = `${keys.steps}${parsePlace(place).round}/`;
  for (const each of [keys.markOf(prefix), prefix])
    await journal.retryCall(() => clearInPieces(store, id, each, (edit) => edit.requireJob(job)));
  return 'changed';
}

async function prepareRetry(context: WorkerContext, journal: Journal, head: Head): Promise<Preparation> {
  // Store the version first, because the retry deletes records that may be the only evidence that version 0
  // has worked on the run.
  if (head.version === undefined && journal.steps > 0) return change(journal, head, { version: 0 });
  // Check the code first. The retry deletes the records of failed steps, and with them the evidence that a
  // new step was added before them.
  const found = journal.isResumed ? undefined : await findHold(context, journal);
  if (found?.missed !== undefined) return { ...found, retryFrom: head.retryFrom };
  await waive(journal, followersOf(journal, head.retrySteps));
  await resetFailed(journal, head);
  return change(journal, head, { retryFrom: undefined, retrySteps: undefined });
}

async function prepareUndo({ store }: WorkerContext, journal: Journal, head: Head): Promise<'changed'> {
  await journal.retryCall(() => cancelChildren(store, journal.id, head));
  await journal.commit((edit) => edit.deletePart(journal.keys.inbox + CANCEL_PLACE));
  return change(journal, head, { undoFrom: 1 + (await collectDoneChildren(journal)) });
}

async function prepareResumption(context: WorkerContext, journal: Journal, head: Head): Promise<'changed'> {
  // Waive steps only if the hold is the one that the operator saw. During a rollout, this worker's code may
  // lack other steps.
  const found = head.resumedAt === undefined ? undefined : await findHold(context, journal);
  if (found?.step === head.resumedAt) await waive(journal, found?.missed ?? []);
  return change(journal, head, { isResumed: undefined, resumedAt: undefined });
}

/** Stores this worker's version, its trace and whether it can undo the run, unless its code does not fit the run. */
async function updateHead(context: WorkerContext, journal: Journal, head: Head): Promise<Preparation> {
  const { definition } = context;
  const highest = Math.max(head.version ?? 0, definition.version);
  // Track the lowest version rather than the first, because after a rollback the older code takes its own
  // path through the run.
  const lowest = journal.lowestVersionWith(definition.version);
  const acceptedVersion = head.acceptedVersion === definition.version ? definition.version : undefined;
  const hasVersions =
    // Even the version 0 is stored before the first step. Otherwise, a later worker would claim the run for its own version.
    (head.version !== undefined || journal.steps > 0) &&
    highest === (head.version ?? 0) &&
    lowest === lowestVersionOf(head) &&
    acceptedVersion === head.acceptedVersion;
  // Code that does not fit must leave the versions alone: the right code would branch on the wrong versions
  // once it is deployed.
  const hold =
    head.held !== undefined || (!hasVersions && journal.steps > 0)
      ? await findHold(context, journal)
      : undefined;
  if (hold !== undefined && (!journal.isResumed || hold.missed !== undefined || 'error' in hold)) return hold;
  // A run that was started without a span would otherwise join the trace of whoever wakes it.
  const traceparent = head.traceparent ?? activeTraceparent();
  const canUndo = definition.undoesOnCancel || head.canUndo;
  const isDeclared = journal.steps === 0 || head.isDeclared;
  const isSame =
    traceparent === head.traceparent && canUndo === head.canUndo && isDeclared === head.isDeclared;
  if (hasVersions && isSame && head.held === undefined) return 'ready';
  const lowestVersion = lowest === highest ? undefined : lowest;
  return change(journal, head, {
    traceparent,
    canUndo,
    isDeclared,
    held: undefined,
    version: highest,
    lowestVersion,
    acceptedVersion,
  });
}

async function change(journal: Journal, head: Head, fields: Partial<Head>): Promise<'changed'> {
  await journal.changeHead((edit) => edit.replaceHead(head, { ...head, ...fields }));
  return 'changed';
}

async function findHold(context: WorkerContext, journal: Journal): Promise<HoldCause | undefined> {
  return (await journal.retryCall(() => verdictOn(context, journal.id)))?.hold;
}

function isNamed(names: readonly string[], place: string, record: StepRecord): boolean {
  return namesOf(place, record).some((name) => names.includes(name));
}

/**
 * Returns the places of the steps that began after one of these had failed. Once it succeeds, the code may
 * not reach them.
 */
function followersOf({ records }: Journal, names: readonly string[] = []): string[] {
  const first = [...records]
    .filter(([place, record]) => hasFailed(record) && isNamed(names, place, record))
    .reduce((lowest, [, { order }]) => Math.min(lowest, order!), Infinity);
  return [...records].filter(([, { after = 0 }]) => after >= first).map(([place]) => place);
}

/** Marks steps as waived. Their results are kept, in case later code reaches them after all. */
async function waive(journal: Journal, places: readonly string[]): Promise<void> {
  const put = (place: string): Promise<void> =>
    journal.put(
      journal.keys.steps + place,
      encodeValue({ ...journal.records.get(place)!, isWaived: true } satisfies StepRecord),
    );
  for (let at = 0; at < places.length; at += RESET_AT_ONCE)
    await Promise.all(places.slice(at, at + RESET_AT_ONCE).map(put));
}

async function resetFailed(journal: Journal, { retryFrom = Infinity, retrySteps = [] }: Head): Promise<void> {
  // Do not reset the losers of a race. They never run again, and a replay must give them the same failures.
  const lost = new Set([...journal.records.values()].flatMap((record) => record.lost ?? []));
  // Do not reset a wait that another with its name has followed. It would miss the event that the later wait
  // has received.
  const isFollowed = (place: string): boolean => journal.records.has(nextPlace(place));
  const isReset = ([place, record]: [string, StepRecord]): boolean =>
    hasFailed(record) &&
    !lost.has(place) &&
    ((record.order! >= retryFrom && !isFollowed(place)) || isNamed(retrySteps, place, record));
  // Do not retry children that began before a failure that stays, because the code may have reacted to it by
  // undoing their work.
  const lastKept = [...journal.records]
    .filter((entry) => hasFailed(entry[1]) && !isReset(entry))
    .reduce((last, [, { order }]) => Math.max(last, order!), 0);
  const all = [
    ...[...journal.records].filter(isReset),
    ...unheardFailures(journal).filter(([place, { after = 0 }]) => !lost.has(place) && after >= lastKept),
  ];
  if (all.length > 0 && journal.frontier >= 0)
    await journal.commit((edit) => edit.map.delete(journal.keys.frontier));
  for (let at = 0; at < all.length; at += RESET_AT_ONCE)
    await Promise.all(
      all
        .slice(at, at + RESET_AT_ONCE)
        .map(([place, record]) =>
          record.child === undefined
            ? journal.commit((edit) => edit.deletePart(journal.keys.steps + place))
            : retryChild(journal, place, record),
        ),
    );
}
