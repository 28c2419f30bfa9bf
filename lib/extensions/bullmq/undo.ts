import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { skippedAhead } from '../../machine/sessions/restoration.ts';
import {
  type Capture,
  type CopyOptions,
  type CopyStep,
  type Deletion,
  type Elements,
  type Stash,
  whySpent,
} from '../../operations/data-copy.ts';
import { counted, idsText } from '../../util/text.ts';
import {
  jobOn,
  jobSteps,
  LISTS,
  PAGE,
  partOf,
  PAUSED_BY_RESTORE,
  type PendingLink,
  schedulerSteps,
  settingsOn,
  settlingSteps,
  setup,
  withLaterFailure,
} from './import-steps.ts';
import { keysOf } from './job-reports.ts';
import { type ImportedJob, List, PAGE_JOBS } from './state/calls.ts';
import type { JobRecord, QueueRecord } from './state/records.ts';
import type { Store } from './state/store.ts';

/** A job that a piece was about to remove. */
interface Kept {
  readonly key: string;
  readonly id: string;
  readonly timestamp: number;
  readonly state: List;
  /** See `SourceJob.keys`. */
  readonly keys: readonly string[];
  /** The first imports the job, and the others its log and its links. */
  readonly bodies: readonly Uint8Array[];
  readonly awaited: readonly PendingLink[];
}

export function deletionOf([, command, inputs]: Elements): Deletion | null {
  if (typeof command !== 'string' || !['obliterate', 'drain', 'clean', 'evictJobs'].includes(command))
    return null;
  const name = String((inputs as Elements)[0]);
  if (cursorOf(command, inputs as Elements) !== undefined) return null;
  return {
    text: `BullMQ ${command} ${name}`,
    name,
    hasLikePieces: command !== 'clean',
    capture: (stash) => capture(stash, command, name),
  };
}

function cursorOf(command: string, inputs: Elements): string | undefined {
  const cursor = command === 'drain' ? inputs[3] : (inputs[4] as Elements | undefined)?.[0];
  return typeof cursor === 'string' ? cursor : undefined;
}

/** Returns the jobs that a piece may remove: a page of its lists, and their parents, which go with their last child. */
function candidatesOf(store: Store, queue: QueueRecord, command: string, inputs: Elements): Set<JobRecord> {
  const cursor = cursorOf(command, inputs);
  const after = command === 'drain' ? cursor?.slice(cursor.indexOf('\0') + 1) : cursor;
  const isOfOneList = command === 'drain' || command === 'clean';
  const isPaged = command === 'evictJobs' || (command === 'clean' && inputs[4] !== undefined);
  const limit = isPaged ? PAGE_JOBS : Number(inputs[command === 'clean' ? 3 : 2]) || Infinity;
  const jobs = new Set<JobRecord>();
  for (const list of LISTS.filter((each) => !isOfOneList || each === inputs[1])) {
    const reverse = command === 'obliterate' && (list === List.wait || list === List.active);
    for (const job of store.jobs(queue, list, limit, { after, reverse })) jobs.add(job);
  }
  for (const job of jobs) {
    const parent = store.jobAt(job.parentKey);
    if (parent?.queue === queue) jobs.add(parent);
  }
  return jobs;
}

function capture(stash: Stash, command: string, name: string): Capture {
  /** Keys of the stash, which sort as the jobs did. */
  const removed = new Set<string>();
  /** Where each list continues. The pieces of a drain alternate between its lists. */
  const cursors = new Map<unknown, string | undefined>();
  let whole:
    | { lastId: number; settings: readonly (readonly [string, string])[]; schedulers: CopyStep[] }
    | undefined;

  function keep(store: Store, job: JobRecord): Pick<Kept, 'id' | 'key'> {
    const { id, timestamp } = job;
    const key = `${LISTS.findIndex((list) => list === job.state)}/${Buffer.from(job.place).toString('hex').slice(0, 500)}`;
    const awaited: PendingLink[] = [];
    const bodies = Array.from(jobSteps(store, [job], name, stash.source.nowMs, awaited), ({ body }) => body);
    const keys = keysOf(id, job.details) ?? [];
    stash.put(key, { key, id, timestamp, state: job.state!, keys, bodies, awaited } satisfies Kept);
    return { id, key };
  }

  function* pages(): Generator<Kept[]> {
    const page: Kept[] = [];
    for (const job of stash.values() as Iterable<Kept>)
      if (removed.has(job.key) && page.push(job) === PAGE) yield page.splice(0);
    yield page;
  }

  return {
    async preview(_source, _name, { client, jobs }) {
      const blocked: string[] = [];
      for (const page of pages()) {
        const wanted = page.filter(({ id }) => jobs?.spent.has(id) !== true && jobs?.live.has(id) !== true);
        const others = await Promise.all(wanted.map(({ id }) => jobOn(client, name, id)));
        for (const [i, { id, timestamp }] of wanted.entries())
          if (others[i] !== null && others[i]![4] !== timestamp) blocked.push(id);
      }
      if (jobs !== undefined) jobs.blocked = new Set(blocked);
      const why = `cannot be restored yet, because newer jobs have their IDs (${idsText(blocked)})`;
      return blocked.length === 0
        ? []
        : [`${counted(blocked.length, 'job')} of the BullMQ queue ${name} ${why}`];
    },
    get count() {
      return removed.size;
    },
    get isOpen() {
      return command === 'drain' ? [...cursors.values()].some((cursor) => cursor !== undefined) : undefined;
    },
    *jobs() {
      for (const { id, key, keys, state, timestamp } of stash.values() as Iterable<Kept>)
        if (removed.has(key) && state !== List.completed)
          yield { id, identity: timestamp, isFailed: state === List.failed, keys };
    },
    piece([, , given], state, run) {
      const [part, inputs] = [partOf(state), given as Elements];
      const kept = part.look(name, (store, queue) => {
        if (command === 'obliterate')
          whole ??= {
            lastId: queue.lastId,
            settings: store.tables.settings.get(name) ?? [],
            schedulers: schedulerSteps(store, queue, name),
          };
        return Array.from(candidatesOf(store, queue, command, inputs), (job) => keep(store, job));
      });
      const answer = run();
      part.look(name, (store, queue) => {
        for (const { id, key } of kept) if (store.job(queue, id) === undefined) removed.add(key);
      });
      const cursor = (answer as { after?: string | null } | undefined)?.after ?? undefined;
      cursors.set(inputs[1], cursor);
      const continues =
        answer === 'more' || (command === 'evictJobs' && (answer as Elements | undefined)?.[1] === true);
      if (!continues && cursor === undefined && command !== 'drain') return null;
      return ([, next, fields]) => {
        const others = fields as Elements;
        if (next !== command || others[0] !== name) return false;
        const after = cursorOf(command, others);
        if (continues || after !== undefined) return continues || after === cursors.get(others[1]);
        if (command !== 'drain') return false;
        // One drain begins each list once. When a list begins again, all that follows belongs to another drain.
        if (cursors.has(others[1])) for (const list of LISTS) cursors.set(list, undefined);
        return !cursors.has(others[1]);
      };
    },
    async *steps(options) {
      const live = await settingsOn(options.client, name);
      const resumes = !live.has('paused') || live.has(PAUSED_BY_RESTORE);
      // An obliterated queue has forgotten the ids that it gave.
      if (whole !== undefined)
        yield setup(
          'reserveIds',
          name,
          Math.max(whole.lastId, skippedAhead(0, 0, stash.source.nowMs).idFloor),
        );
      const unset = (whole?.settings ?? []).filter(([key]) => !live.has(key));
      yield setup('configure', name, [...unset, [PAUSED_BY_RESTORE, resumes ? '1' : null]]);
      // A job must not end before its log and its links are there.
      yield setup('pause', name, true, true);
      yield* whole?.schedulers ?? [];
      const awaited: PendingLink[] = [];
      for (const page of pages()) yield* importSteps(page, options, awaited, stash.source.nowMs);
      yield* settlingSteps(name, awaited, options.onNote);
      if (!resumes) return;
      yield { ...setup('pause', name, false), isLast: true };
      yield { ...setup('configure', name, [[PAUSED_BY_RESTORE, null]]), isLast: true };
    },
  };
}

async function* importSteps(
  page: readonly Kept[],
  { as, client, jobs, onLeft }: CopyOptions,
  awaited: PendingLink[],
  nowMs: number,
): AsyncGenerator<CopyStep> {
  const others = await Promise.all(page.map(({ id }) => jobOn(client, as, id)));
  for (const [i, { id, timestamp, bodies, awaited: links }] of page.entries()) {
    const [job, ...details] = bodies;
    const isBack = others[i]?.[4] === timestamp;
    if (!isBack && (jobs?.spent.has(id) === true || jobs?.live.has(id) === true)) onLeft(whySpent(id, jobs));
    else if (!isBack && (others[i] !== null || jobs?.blocked?.has(id) === true)) {
      if (jobs !== undefined) jobs.hasDeferred = true;
      onLeft(
        `the job ${id}, whose ID is in use by a newer job; it can be restored once the newer job has been removed`,
      );
    } else {
      for (const link of links) awaited.push(link);
      const [, , [, [imported]]] = decodeValue(job!) as [number, string, [string, [ImportedJob]]];
      const step = setup('importJobs', as, [withLaterFailure(imported, jobs, nowMs)]);
      // An attempt that was interrupted may have restored the job without its log and its links.
      yield { body: isBack ? new Uint8Array(0) : step.body, items: 1, jobIds: [id] };
      yield* details.map((body) => ({ body, items: 0 }));
    }
  }
}
