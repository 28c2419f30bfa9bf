import { skippedAhead } from '../../machine/sessions/restoration.ts';
import type { CopySource, DataCopy } from '../../operations/data-copy.ts';
import { pauseNote } from '../../operations/restore-notes.ts';
import { oneLine } from '../../util/text.ts';
import {
  answerOf,
  call,
  jobOn,
  jobSteps,
  LISTS,
  PAGE,
  partOf,
  PAUSED_BY_RESTORE,
  type PendingLink,
  schedulerIdsOf,
  schedulerSteps,
  settingsOn,
  settlingSteps,
  setup,
} from './import-steps.ts';
import { finishedOn, keysOf, reportOf, standingOf } from './job-reports.ts';
import type { Commands } from './state/bull-part.ts';
import { BULL_OP, BullLevel, List, PAUSED_UNTIL_RESUME, type StoredJob } from './state/calls.ts';
import { jobIdOf, schedulerOf } from './state/scheduling.ts';
import { firstOf } from './state/store.ts';
import { deletionOf } from './undo.ts';

/** A queue is named `<prefix>:<queue>`. Jobs keep their ids, states, logs and flows; events and metrics are not copied. */
export const copy: DataCopy = {
  noun: 'BullMQ queue',
  item: 'job',
  names: (source) => partOf(source).look('', ({ tables }) => [...tables.queues.keys()]),
  // No `Queue` can reach the jobs under a name without a prefix.
  fullName: (given, like = 'bull:') =>
    given.includes(':') ? given : like.slice(0, like.lastIndexOf(':') + 1) + given,
  async *steps(source, name, { as, client, isPaused, jobs: choice, onNote }) {
    const part = partOf(source);
    const [lastId, wasPaused, settings] = part.look(
      name,
      (store, queue) => [queue.lastId, queue.isPaused, store.tables.settings.get(name) ?? []] as const,
    );
    // A queue that was obliterated, if only by `--replace`, has forgotten the ids that it gave after the backup.
    yield setup('reserveIds', as, Math.max(lastId, skippedAhead(0, 0, source.nowMs).idFloor));
    // Settings that the queue has are newer, and an operator's pause is one of them.
    const live = await settingsOn(client, as);
    const wouldRun = !wasPaused && (!live.has('paused') || live.has(PAUSED_BY_RESTORE));
    const resumes = wouldRun && !isPaused;
    const isMarked = client.partCalls.level('bullmq') >= BullLevel.conditions;
    if (wouldRun && isPaused) yield { body: pauseNote('bullmq', as, isMarked), items: 0, isNote: true };
    const unset = settings.filter(
      ([key]) => !live.has(key) && key !== PAUSED_BY_RESTORE && key !== PAUSED_UNTIL_RESUME,
    );
    yield setup('configure', as, [...unset, [PAUSED_BY_RESTORE, resumes ? '1' : null]]);
    // A job must not end before its log and its links are there.
    yield wasPaused ? setup('pause', as, true) : setup('pause', as, true, true);
    yield* part.look(name, (store, queue) => schedulerSteps(store, queue, as));
    if (choice?.live.size) onNote(`${choice.live.size} more already exist, and were left unchanged`);
    const awaited: PendingLink[] = [];
    for (const list of LISTS)
      for (let after: string | undefined, isDone = false; !isDone;)
        yield* part.look(name, (store, queue) => {
          const jobs = store.jobs(queue, list, PAGE, { after });
          after = jobs.at(-1)?.place;
          isDone = jobs.length < PAGE;
          return [...jobSteps(store, jobs, as, source.nowMs, awaited, choice)];
        });
    yield* settlingSteps(as, awaited, onNote);
    if (!resumes) {
      onNote('it is paused: call queue.resume() to resume it');
      return;
    }
    yield { ...setup('pause', as, false), isLast: true };
    yield { ...setup('configure', as, [[PAUSED_BY_RESTORE, null]]), isLast: true };
  },
  exists: async (client, name) =>
    (answerOf(await client.query(call('counts', name, null))) as number[]).some(Boolean),
  isThere: async (client, name) => (await settingsOn(client, name)).size > 0,
  async prepare(source, name, client, as, replaces) {
    const hasFlows = (): boolean =>
      partOf(source).look(name, ({ tables }) => firstOf(tables.children.keys(), 1).length > 0);
    // Fail early if the cluster lacks the level of the commands in `restoring.ts`. This call needs that
    // level, and changes no job.
    if (replaces || hasFlows()) answerOf(await client.command(call('settleChildren', as, [])));
  },
  async remove(client, name, { source, name: original, onNote }) {
    answerOf(await client.command(call('pause', name, true, true)));
    let stuck: string | undefined;
    for (let continues = true; continues;) {
      const answer = answerOf(await client.command(call('evictJobs', name)));
      const [awaited, hasMore] = answer as ReturnType<Commands['evictJobs']>;
      continues = hasMore;
      stuck ??= partOf(source).look(original, (store, queue) =>
        awaited.find(([id, parentKey]) => store.job(queue, id)?.parentKey !== parentKey),
      )?.[1];
    }
    if (stuck !== undefined)
      onNote(
        `jobs of other queues, such as ${oneLine(stuck)}, wait for newer children that were ` +
          'deleted: remove the waiting jobs, unless their queue was replaced too',
      );
    while (answerOf(await client.command(call('obliterate', name, true, 1000))) === 'more');
  },
  // After `obliterate`, ids begin again at 1. The old job would be left out, and the new one get its log and children.
  async obstacle(source, name, client, as) {
    const clashOf = async ([id, jobName, , , timestamp]: StoredJob): Promise<string | null> => {
      const other = await jobOn(client, as, id);
      return other === null || (other[1] === jobName && other[4] === timestamp) ? null : id;
    };
    for (const jobs of pagesIn(source, name, LISTS)) {
      const id = (await Promise.all(jobs.map(clashOf))).find((each) => each !== null);
      if (id !== undefined) return `has given the id ${id} to another job`;
    }
    return null;
  },
  destructive: [BULL_OP],
  deletionOf,
  count: (source, name) =>
    partOf(source).look(name, (_, queue) => LISTS.reduce<number>((sum, list) => sum + queue.count(list), 0)),
  jobs: {
    async *compare(source, name, client) {
      for (const list of LISTS.filter((each) => each !== List.completed))
        for (const jobs of pagesIn(source, name, [list]))
          yield* await Promise.all(
            jobs.map(async ({ 0: id, 4: timestamp, 12: details }) => ({
              id,
              keys: keysOf(id, details),
              identity: timestamp,
              isLive: client !== null && (await jobOn(client, name, id))?.[4] === timestamp,
              isFailed: list === List.failed,
            })),
          );
    },
    schedules: (source, name) =>
      partOf(source).look(name, (store, queue) =>
        schedulerIdsOf(store, queue).flatMap((id) => {
          const nextMs = schedulerOf(store, queue, id)?.next;
          return nextMs === undefined ? [] : { name: id, nextMs, jobId: jobIdOf(id, nextMs) };
        }),
      ),
    async *idsOn(client, name) {
      for (const list of LISTS.filter((each) => each !== List.completed))
        for (let start = 0, isDone = false; !isDone; start += PAGE) {
          const page = call('ids', name, [list], start, start + PAGE - 1, false);
          const [ids] = answerOf(await client.query(page)) as [string[]];
          yield* ids;
          isDone = ids.length < PAGE;
        }
    },
    finishedOn,
    standingIn: (state, name, { id, identity }) =>
      partOf(state).look(name, (store, queue) => {
        const job = store.job(queue, id as string);
        return job?.timestamp === identity ? standingOf(job) : null;
      }),
    observe: (state, observer) =>
      partOf(state).observe((job, fate) => {
        if (fate === 'restored') observer.onReturn(job.queue.name, job.id);
        else if (fate === 'added') observer.onAddition(job.queue.name, job.id, keysOf(job.id, job.details));
        else observer.onRemoval(job.queue.name, job.id, () => standingOf(job));
      }),
    reporting: [BULL_OP],
    reportOf,
    async resume(client, name, isMarked) {
      answerOf(
        await client.command(isMarked ? call('pause', name, false, true) : call('pause', name, false)),
      );
      return !(await settingsOn(client, name)).has('paused');
    },
  },
};

function* pagesIn(source: CopySource, name: string, lists: readonly List[]): Generator<StoredJob[]> {
  for (const list of lists)
    for (let after: string | undefined, isDone = false; !isDone;) {
      const jobs = partOf(source).look(name, (store, queue) => {
        const page = store.jobs(queue, list, PAGE, { after });
        after = page.at(-1)?.place;
        return page.map((job) => store.show(job));
      });
      isDone = jobs.length < PAGE;
      yield jobs;
    }
}
