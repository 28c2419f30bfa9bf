import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Answer } from '../../client/client-core.ts';
import { skippedAhead } from '../../machine/sessions/restoration.ts';
import type { CopySource, CopyStep, DataCopy } from '../../operations/data-copy.ts';
import { oneLine } from '../../util/text.ts';
import { type Commands, RulesPart } from './state/bull-part.ts';
import { BULL_OP, type ImportedJob, List, Standing, type StoredJob } from './state/calls.ts';
import { claimKey } from './state/deduplication.ts';
import { readLink } from './state/flows.ts';
import { type JobRecord, numberAt } from './state/records.ts';
import { schedulerOf } from './state/scheduling.ts';
import { firstOf, type Store } from './state/store.ts';

/** Active jobs become waiting ones, and were ahead of those. */
const LISTS = [
  List.active,
  List.wait,
  List.prioritized,
  List.delayed,
  List.waitingChildren,
  List.completed,
  List.failed,
];
/** Jobs, lines or links in one command, and about the most characters. */
const PAGE = 100;
const PAGE_SIZE = 256 << 10;
/** A setting that tells the repeat of an interrupted restore that the pause is its own. */
const PAUSED_BY_RESTORE = 'pausedByRestore';

type PendingLink = readonly [parentId: string, childKey: string];

const call = (name: string, queue: string, ...inputs: unknown[]): Uint8Array =>
  encodeValue([BULL_OP, name, [queue, ...inputs]]);
const setup = (...parts: Parameters<typeof call>): CopyStep => ({ body: call(...parts), items: 0 });

/** A queue is named `<prefix>:<queue>`. Jobs keep their ids, states, logs and flows; events and metrics are not copied. */
export const copy: DataCopy = {
  noun: 'BullMQ queue',
  item: 'job',
  names: (source) => partOf(source).look('', ({ tables }) => [...tables.queues.keys()]),
  // No `Queue` can reach the jobs under a name without a prefix.
  fullName: (given, like = 'bull:') =>
    given.includes(':') ? given : like.slice(0, like.lastIndexOf(':') + 1) + given,
  async *steps(source, name, { as, client, isPaused, onNote }) {
    const part = partOf(source);
    const [lastId, wasPaused, settings] = part.look(
      name,
      (store, queue) => [queue.lastId, queue.isPaused, store.tables.settings.get(name) ?? []] as const,
    );
    // A queue that was obliterated, if only by `--replace`, has forgotten the ids that it gave after the backup.
    yield setup('reserveIds', as, Math.max(lastId, skippedAhead(0, 0, source.nowMs).idFloor));
    // Settings that the queue has are newer, and an operator's pause is one of them.
    const live = new Map(answerOf(await client.query(call('settings', as))) as [string, string][]);
    const resumes = !isPaused && !wasPaused && (!live.has('paused') || live.has(PAUSED_BY_RESTORE));
    const unset = settings.filter(([key]) => !live.has(key) && key !== PAUSED_BY_RESTORE);
    yield setup('configure', as, [...unset, [PAUSED_BY_RESTORE, resumes ? '1' : null]]);
    // A job must not end before its log and its links are there.
    yield setup('pause', as, true);
    const schedulers = part.look(name, (store, queue) =>
      Array.from(store.tables.lists.entries({ prefix: `${List.schedulers}${name}\0` }), ([, id]) => [
        id,
        schedulerOf(store, queue, id),
      ]),
    );
    for (const [id, scheduler] of schedulers) yield setup('importScheduler', as, id, scheduler);
    const awaited: PendingLink[] = [];
    for (const list of LISTS)
      for (let after: string | undefined, isDone = false; !isDone;)
        yield* part.look(name, (store, queue) => {
          const jobs = store.jobs(queue, list, PAGE, { after });
          after = jobs.at(-1)?.place;
          isDone = jobs.length < PAGE;
          return [...jobSteps(store, jobs, as, source.nowMs, awaited)];
        });
    yield* settlingSteps(as, awaited, onNote);
    if (!resumes) {
      onNote('it is paused: queue.resume() lets it run');
      return;
    }
    yield { ...setup('pause', as, false), isLast: true };
    yield { ...setup('configure', as, [[PAUSED_BY_RESTORE, null]]), isLast: true };
  },
  exists: async (client, name) =>
    (answerOf(await client.query(call('counts', name, null))) as number[]).some(Boolean),
  async prepare(source, name, client, as, replaces) {
    const hasFlows = (): boolean =>
      partOf(source).look(name, ({ tables }) => firstOf(tables.children.keys(), 1).length > 0);
    // It changes no job, and needs the same level as the other commands of `restoring.ts`.
    if (replaces || hasFlows()) answerOf(await client.command(call('settleChildren', as, [])));
  },
  async remove(client, name, { source, name: original, onNote }) {
    answerOf(await client.command(call('pause', name, true)));
    let stuck: string | undefined;
    for (let goesOn = true; goesOn;) {
      const answer = answerOf(await client.command(call('evictJobs', name)));
      const [awaited, hasMore] = answer as ReturnType<Commands['evictJobs']>;
      goesOn = hasMore;
      stuck ??= partOf(source).look(original, (store, queue) =>
        awaited.find(([id, parentKey]) => store.job(queue, id)?.parentKey !== parentKey),
      )?.[1];
    }
    if (stuck !== undefined)
      onNote(
        `jobs of other queues, such as ${oneLine(stuck)}, wait for newer children that were deleted: remove them, unless their queue was replaced too`,
      );
    while (answerOf(await client.command(call('obliterate', name, true, 1000))) === 'more');
  },
  // After `obliterate`, ids begin again at 1. The old job would be left out, and the new one get its log and children.
  async obstacle(source, name, client, as) {
    const clashOf = async ([id, jobName, , , timestamp]: StoredJob): Promise<string | null> => {
      const other = answerOf(await client.query(call('job', as, id))) as StoredJob | null;
      return other === null || (other[1] === jobName && other[4] === timestamp) ? null : id;
    };
    for (const list of LISTS)
      for (let after: string | undefined, isDone = false; !isDone;) {
        const jobs = partOf(source).look(name, (store, queue) => {
          const page = store.jobs(queue, list, PAGE, { after });
          after = page.at(-1)?.place;
          return page.map((job) => store.show(job));
        });
        isDone = jobs.length < PAGE;
        const id = (await Promise.all(jobs.map(clashOf))).find((each) => each !== null);
        if (id !== undefined) return `has given the id ${id} to another job`;
      }
    return null;
  },
  destructive: [BULL_OP],
  describe([, name, inputs]) {
    return ['obliterate', 'drain', 'clean', 'evictJobs'].includes(name as string)
      ? `BullMQ ${String(name)} ${String((inputs as unknown[])[0])}`
      : null;
  },
};

function partOf({ parts }: CopySource): RulesPart {
  return parts.find((part) => part instanceof RulesPart)!;
}

function answerOf({ status, body }: Answer): unknown {
  if (status !== Status.ok)
    throw new CordwoodError('BAD_COMMAND', `BullMQ's store refuses: ${String(decodeValue(body))}`);
  return decodeValue(body);
}

/** Adds the children for which these jobs wait to `awaited`. */
function* jobSteps(
  store: Store,
  jobs: readonly JobRecord[],
  as: string,
  nowMs: number,
  awaited: PendingLink[],
): Generator<CopyStep> {
  const kept = (answer: Answer): number =>
    answer.status === Status.ok
      ? (decodeValue(answer.body) as boolean[]).filter((isOwn) => !isOwn).length
      : 0;
  for (const page of pagesOf(jobs.map((job) => importOf(store, job, as, nowMs))))
    yield { body: call('importJobs', as, page), items: page.length, kept };
  const { children, logs } = store.tables;
  for (const { id, details, queue, shelf, state } of jobs) {
    let first = 0;
    const lines =
      details?.logs === undefined ? [] : Array.from(logs.entries({ prefix: shelf }), ([, line]) => line);
    for (const page of pagesOf(lines)) {
      yield setup('importLogs', as, id, first, page);
      first += page.length;
    }
    if (details?.isParent !== true) continue;
    const links = firstOf(children.entries({ prefix: shelf }), Infinity).map(([key, stored]) => {
      const standing = key[shelf.length] as Standing;
      const [child, value] = readLink(key.slice(shelf.length + 1), stored);
      return [standing, childKeyIn(as, queue.name, child, standing), value] as const;
    });
    for (const page of pagesOf(links))
      yield setup('restoreChildren', as, id, page, state === List.waitingChildren);
    for (const [standing, key] of links) if (standing === Standing.unprocessed) awaited.push([id, key]);
  }
}

/** Returns the key of a child for the copy `as` of its parent's queue. */
function childKeyIn(as: string, original: string, key: string, standing: Standing): string {
  if (as === original) return key;
  if (key.startsWith(`${original}:`)) return as + key.slice(original.length);
  // A pending child in another queue stays the original's. Under its own key, it would be removed with the copy.
  return standing === Standing.unprocessed ? `${as}:${key}` : key;
}

/** They come last, because the children may be in a queue that is copied later. */
function* settlingSteps(
  as: string,
  awaited: readonly PendingLink[],
  onNote: (text: string) => void,
): Generator<CopyStep> {
  let isNoted = false;
  const onAnswer = (answer: Answer): void => {
    const [id] = answerOf(answer) as string[];
    if (id === undefined || isNoted) return;
    isNoted = true;
    onNote(
      `some jobs, such as ${oneLine(id)}, wait for children that are missing: restore all queues of their flows under their own names, or remove those jobs`,
    );
  };
  for (const page of pagesOf(awaited)) yield { ...setup('settleChildren', as, page), isLast: true, onAnswer };
}

function importOf(store: Store, job: JobRecord, as: string, nowMs: number): ImportedJob {
  const id = job.details?.deduplicationId;
  const [holder, endMs = 0] =
    (id === undefined ? undefined : store.lease(claimKey(store, job.queue, id))) ?? [];
  const claimMs = holder !== job.id || (endMs !== 0 && endMs <= nowMs) ? null : Math.max(0, endMs - nowMs);
  const stored: [...StoredJob] = [...store.show(job)];
  const parent = stored[12]?.parent;
  if (parent?.queueKey === job.queue.name)
    stored[12] = { ...stored[12], parent: { ...parent, queueKey: as } };
  return [stored, job.state!, numberAt(job.place, 0), claimMs];
}

function* pagesOf<Item>(items: readonly Item[]): Generator<Item[]> {
  let page: Item[] = [];
  let size = 0;
  for (const item of items) {
    const { length } = JSON.stringify(item);
    if (page.length === PAGE || (page.length > 0 && size + length > PAGE_SIZE)) {
      yield page;
      [page, size] = [[], 0];
    }
    page.push(item);
    size += length;
  }
  if (page.length > 0) yield page;
}
