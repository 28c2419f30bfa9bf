import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import { UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import { LOSS } from '../../../../machine/abilities.ts';
import { DISCARD_LEVEL } from '../../../../machine/engine-levels.ts';
import { encodeDiscard } from '../../../../machine/sessions/discard-frame.ts';
import { pause } from '../../../../util/runtime.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { Sink } from '../../../0-base/loop/replies.ts';
import { type WaitLimits, waitUntil } from '../../../0-base/loop/turn-loop.ts';
import { cannotOpen, GIVE_UP_ALL, isAbsent } from '../../files/absent-files.ts';
import { mustLead } from '../../../4-serve-requests/members/config-change.ts';
import type { LostPage, PageFetch } from '../pages/page-fetch.ts';
import type { PageRepair } from '../page-repair.ts';
import { describePlace, type Store, storesOf } from '../stores.ts';
import type { Pipeline } from '../../../2-batch-writes/pipeline.ts';

export interface DiscardResult {
  /** The ranges of keys that were given up, or would be in a dry run, in words for people. */
  readonly discarded: readonly string[];
  /** The lost data that stays, each with what to do about it. */
  readonly left: readonly string[];
  /** The names of the machine's parts, such as `map`, to which the discarded keys belong. Absent if there are none. */
  readonly parts?: readonly string[];
}

export interface DiscardDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'id' | 'logger' | 'loop' | 'options' | 'state'
> {
  readonly pipeline: Pick<Pipeline, 'batcher'>;
}

export type RepairOutcomes = Pick<PageRepair, 'hasOutcomes'> & { fetch: Pick<PageFetch, 'lost' | 'missing'> };

/** How often a discard is repeated because a lost job may have moved meanwhile. */
const MAX_REPEATS = 3;

const INNER = ' (an inner page: all keys below it are discarded, and there may be very many)';
const UNCHECKED = 'lost jobs that moved during the discard may remain: run the discard again';
const LOST_VALUE =
  'overwrite or remove this value. If it belongs to a map, first try cordwood restore BACKUP --lost';
const NOT_ENDED = 'the repair of the damaged pages has not finished';
const UNDECIDED =
  'not all members have confirmed that they have no copy: see cordwood explain, and try again';
const PARTLY_READABLE =
  'other members may be able to read some of these keys: transfer the leadership ' +
  `to each member in turn and try again, or restore a backup. ${GIVE_UP_ALL}`;

/** On the leader: gives up the pages of keys that no member can read, so that these keys can be used again. */
export async function discardLost(
  deps: DiscardDeps,
  pageRepair: RepairOutcomes,
  dryRun: boolean,
  timeoutMs = 60_000,
): Promise<DiscardResult> {
  const { connected, core, loop, state } = deps;
  const limits = { deadlineMs: loop.now + timeoutMs };
  const isKnown = (): boolean => {
    mustLead(core);
    return pageRepair.hasOutcomes;
  };
  const known = (): Promise<void> => waitUntil(loop, isKnown, limits, NOT_ENDED);
  await known();
  // A discard would fail at a lost page that this node has not come across since its start.
  const isSuspect = new Set(pageRepair.fetch.lost().map(({ store }) => store.pool));
  const stores = storesOf(state.machine).sort(
    (a, b) => Number(isSuspect.has(b.pool)) - Number(isSuspect.has(a.pool)),
  );
  for (const store of stores) await readKeys(deps, store, limits.deadlineMs - timeoutMs / 2);
  await known();
  const down = core.config.members.find(({ id }) => id !== deps.id && !connected.has(id));
  if (down !== undefined && state.pager.bad.count > 0)
    throw new CordwoodError(
      'UNREACHABLE',
      `node ${down.id} may have a copy of the damaged data: start that node, or remove it from the cluster`,
    );
  // A member that was down or behind when it was asked is asked again only after a while.
  const isAgreed = (): boolean =>
    isKnown() && (undecidedOf(pageRepair).length === 0 || loop.now >= limits.deadlineMs - timeoutMs / 2);
  await waitUntil(loop, isAgreed, limits, NOT_ENDED);
  let lost = pageRepair.fetch.lost();
  const left = new Set(undecidedOf(pageRepair));
  const discarded = new Set<string>();
  const parts = new Set<string>();
  const tried = new Set<Place>();
  for (let repeats = 0; lost.length > 0; repeats++) {
    const result = await discardPages(deps, lost, dryRun, limits);
    for (const name of result.discarded) discarded.add(name);
    for (const name of result.parts) parts.add(name);
    for (const text of result.left) left.add(text);
    if (dryRun || result.discarded.length === 0 || !lost.some(isOfJob)) break;
    // An entry just before the discard may have moved a job to another map, for example to park it.
    for (const { place } of lost) tried.add(place);
    const isChecked = await waitUntil(loop, isAgreed, limits, NOT_ENDED).then(
      () => true,
      () => false,
    );
    if (!isChecked || repeats === MAX_REPEATS) {
      left.add(UNCHECKED);
      break;
    }
    for (const text of undecidedOf(pageRepair)) left.add(text);
    // While a view holds a discarded page, it is still listed, and its keys may be in use again.
    lost = pageRepair.fetch.lost().filter((page) => isOfJob(page) && !tried.has(page.place));
  }
  if (!dryRun && discarded.size > 0) await settle(deps, left.size === 0, limits.deadlineMs);
  return { discarded: [...discarded], left: [...left], ...(parts.size > 0 && { parts: [...parts] }) };
}

/**
 * Waits a moment, so that an `explain` after the answer no longer names the data. Followers learn of the commit with the next
 * heartbeat, and a snapshot that is being written holds the pages.
 */
async function settle(
  { loop, options, state }: DiscardDeps,
  isAll: boolean,
  deadlineMs: number,
): Promise<void> {
  const stepMs = 2 * options.heartbeatMs;
  const untilMs = Math.min(loop.now + 2 * options.electionTimeoutMs, deadlineMs - 2 * stepMs);
  while (!loop.stopped && loop.runtime.now() < untilMs) {
    await pause(loop.runtime, stepMs);
    if (!isAll || state.pager.bad.count === 0) return;
  }
}

function isOfJob({ place, store }: LostPage): boolean {
  return place.span !== null && store.part.machine[LOSS]?.parking !== undefined;
}

async function discardPages(
  deps: DiscardDeps,
  lost: readonly LostPage[],
  dryRun: boolean,
  limits: WaitLimits,
): Promise<Required<DiscardResult>> {
  const parts: string[] = [];
  const discarded: string[] = [];
  const left: string[] = [];
  const byStore = new Map<string, { readonly store: Store; readonly places: Place[] }>();
  for (const { page, store, place, mayBePartial, awaited } of lost) {
    const [absent] = awaited;
    const isValue = place.span !== null;
    if (!page.isCorrupt && page.file.number !== 0 && isAbsent(deps.state.pager.files!, page.file))
      left.push(`${describePlace(store, place)}: node ${deps.id} ${cannotOpen(page.file)}`);
    else if (absent !== undefined)
      left.push(`${describePlace(store, place)}: node ${absent.peer} ${cannotOpen(absent)}`);
    else if (isValue && store.part.machine[LOSS]?.discardsValues !== true)
      left.push(`${describePlace(store, place)}: ${LOST_VALUE}`);
    else if (mayBePartial) left.push(`${describePlace(store, place)}: ${PARTLY_READABLE}`);
    else if (byStore.has(store.name)) byStore.get(store.name)!.places.push(place);
    else byStore.set(store.name, { store, places: [place] });
  }
  if (byStore.size > 0 && deps.state.engineLevel < DISCARD_LEVEL)
    throw new CordwoodError('UNSUPPORTED', 'finalize the upgrade first: cordwood activate');
  for (const { store, places } of byStore.values()) {
    const ranges = places.map((place) => store.content.rangeOf?.(place) ?? rangeOf(place));
    // The names are computed first, because a job may have no name after the discard.
    const names = new Set(
      places.map(
        (place, i) =>
          describePlace(store, place) + effectOf(store, ranges[i]!, ranges) + (place.height > 0 ? INNER : ''),
      ),
    );
    let objection = objectionOf(store, ranges);
    if (objection === null && !dryRun) {
      // Logged beforehand, because this node may never learn the outcome.
      deps.logger.warn({ discarding: [...names] }, 'lost keys are being discarded');
      objection = await propose(deps, store, ranges, limits);
    }
    if (objection === null) parts.push(store.part.machine.name!);
    for (const name of names)
      if (objection === null) discarded.push(name);
      else left.push(`${name}: ${objection}`);
  }
  if (!dryRun && discarded.length > 0)
    deps.logger.warn({ count: discarded.length }, 'lost keys have been discarded');
  return { discarded, left, parts };
}

/** Returns the keys of a page, or the one key of a value. */
export function rangeOf({ owner, key, before, span }: Place): LostRange {
  return { owner, key, before: span === null ? before : Buffer.concat([key, Uint8Array.of(0)]) };
}

/** Describes the pages that no member has supplied, but that some member may still have. */
function undecidedOf(pageRepair: RepairOutcomes): string[] {
  const lost = new Set(pageRepair.fetch.lost().map(({ place }) => place));
  return pageRepair.fetch
    .missing()
    .filter(({ place }) => !lost.has(place))
    .map(({ store, place }) => `${describePlace(store, place)}: ${UNDECIDED}`);
}

/** Reads all tree pages of a store in order to find the bad ones, but stops at `untilMs`. */
async function readKeys(
  { core, loop }: DiscardDeps,
  { content, pool }: Store,
  untilMs: number,
): Promise<void> {
  const steps = content.search(new Set(), () => undefined, true);
  const isOver = (): boolean => {
    mustLead(core);
    loop.wake();
    return loop.now >= untilMs || pool.isRetired || steps.next().done === true;
  };
  await waitUntil(loop, isOver, { deadlineMs: Infinity }, '').finally(() => steps.return(false));
}

function effectOf({ part: { machine } }: Store, range: LostRange, all: readonly LostRange[]): string {
  try {
    const effect = machine[LOSS]?.effectOfDiscard?.(range, all) ?? null;
    return effect === null ? '' : ` (${effect})`;
  } catch (error) {
    if (error instanceof UnreadablePage) return ' (check all settings afterwards)';
    throw error;
  }
}

function objectionOf({ part: { machine } }: Store, ranges: readonly LostRange[]): string | null {
  const impossible =
    'this data type cannot work without the lost keys: drop its namespace, or restore a backup';
  try {
    const discard = machine[LOSS]?.discard;
    return discard === undefined ? impossible : discard(ranges, null);
  } catch (error) {
    if (error instanceof UnreadablePage) return impossible;
    throw error;
  }
}

/** Proposes the discard. Resolves to null if it was applied, and otherwise to the reason. */
async function propose(
  { core, loop, pipeline }: DiscardDeps,
  { content, part }: Store,
  lost: readonly LostRange[],
  limits: WaitLimits,
): Promise<string | null> {
  if (core.role !== 'leader') return 'the leader has changed: try again';
  const ranges = lost.map((range) => ({ ...range, owner: content.names?.[range.owner] ?? range.owner }));
  const frame = encodeDiscard({ namespace: part.namespace, part: part.machine.name ?? '', ranges });
  const sink: Sink = { out: new ByteWriter(), flush: () => undefined };
  pipeline.batcher.add(frame, 0, frame.length, sink);
  loop.wake();
  const unknown = (cause?: unknown): never => {
    const message = 'the lost keys may or may not have been discarded: try again';
    throw new CordwoodError('OUTCOME_UNKNOWN', message, { cause });
  };
  await waitUntil(loop, () => sink.out.position > 0, limits, 'timed out').catch(unknown);
  const status = frameFlags(sink.out.buffer, 0);
  if (status === Status.unknown) unknown();
  return status === Status.ok
    ? null
    : 'more data has turned out to be lost, or the cluster has changed: try again';
}
