import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { NOTHING } from '../attempts/job-record.ts';
import { Group, Rule } from '../groups/group-cursor.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT, KEY_END, textOf, UNGROUPED } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { Head, State } from '../queue-head.ts';
import { Timer } from '../queue-timers.ts';
import { entriesOf, idIn, idOf, Ids, keyOf, prune, QUEUE_BYTES } from './loss.ts';
import type { Found } from './repair-jobs.ts';

type Counts = Record<'waiting' | 'taken' | 'jobs', number>;

/**
 * Recounts the jobs of each group of the cursor's queue, and rebuilds the order in which the groups take
 * turns. `rates` is the result of `repairTimers`. Returns false if limits of the queue or of a group may be
 * lost.
 */
export function repairGroups(
  jobs: JobStore,
  job: JobCursor,
  found: Found,
  rates: Map<number, number>,
): boolean {
  const { groups, tables } = jobs;
  const { key, queue } = job;
  const counts = countByGroup(jobs, job, found);
  const hasRow = tables.rules.find(key.bytes, JOB_AT, ID_AT);
  const rows = Ids.of(tables.groups, key.queue);
  if (
    !hasRow &&
    !queue.hasRules &&
    rows.all.length + found.ranked.all.length + counts.size + rates.size === 1
  )
    return true;
  queue.set(Head.hasRules, 1);
  if (!hasRow) tables.rules.set(key.bytes, JOB_AT, ID_AT, NOTHING, 0, 0);
  groups.openRules(job);
  const { rules } = queue;
  const queueRateId = jobs.timers.keyOf(Timer.queueRate, key.queue).id;
  rules.set(Rule.started, rates.get(queueRateId) ?? 0);
  rules.set(Rule.ready, 0);
  prune(tables.turns, key.queue, () => false);

  const names = new Map<number, Uint8Array>();
  const named = prune(
    tables.groupIds,
    key.queue,
    (id, entry) => {
      if (!rows.has(id)) names.set(id, keyOf(entry).subarray(QUEUE_BYTES + 1));
      return true;
    },
    idIn,
  );
  const paused = Ids.of(tables.pausedGroups, key.queue);
  const all = new Set([...rows.all, ...named.all, ...paused.all, ...counts.keys(), ...rates.keys()]);
  all.delete(queueRateId);
  for (const id of new Ids(all).all) {
    key.id = id;
    const stored = new ByteWriter(64);
    const isStored = tables.groups.get(stored, key.bytes, JOB_AT, KEY_END);
    const name = isStored || id === UNGROUPED ? stored.take() : (names.get(id) ?? Buffer.from(`lost-${id}`));
    if (!isStored) tables.groups.set(key.bytes, JOB_AT, KEY_END, name, 0, name.length);
    if (id !== UNGROUPED && !named.has(id)) groups.ids.set(textOf(name), key);
  }
  for (const id of found.unranked) {
    key.id = id;
    jobs.read(job, State.waiting);
    groups.count(job, State.waiting, 1);
  }
  for (const id of new Ids(all).all) {
    const group = groups.open(job, id);
    const own = counts.get(id);
    for (const field of ['waiting', 'taken', 'jobs'] as const) group.set(Group[field], own?.[field] ?? 0);
    group.set(Group.started, rates.get(id) ?? 0);
    group.set(Group.ready, 0);
    group.set(Group.turn, 0);
    groups.refresh(group);
  }
  return hasRow && [...all].every((id) => id === UNGROUPED || rows.has(id));
}

function countByGroup({ tables }: JobStore, { key, queue }: JobCursor, found: Found): Map<number, Counts> {
  const rest = { waiting: queue.count(State.waiting), taken: queue.count(State.taken), jobs: 0 };
  const counts = new Map<number, Counts>([[UNGROUPED, rest]]);
  for (const entry of entriesOf(tables.extras, key.queue)) {
    const group = get48(entry.page, entry.headAt);
    if (group === UNGROUPED) continue;
    const own = counts.get(group) ?? { waiting: 0, taken: 0, jobs: 0 };
    counts.set(group, own);
    own.jobs++;
    const state = found.ranked.has(idOf(entry)) ? 'waiting' : found.taken.has(idOf(entry)) ? 'taken' : null;
    if (state === null) continue;
    own[state]++;
    rest[state]--;
  }
  return counts;
}
