import { JobKey, UNGROUPED } from '../job-key.ts';
import { NumberRow } from '../number-row.ts';

/** The numbers in the second head of a queue. Settings that are 0 do not apply. */
export const Rule = {
  perMinute: 0,
  groupMaxTaken: 1,
  groupPerMinute: 2,
  timeLimitMs: 3,
  keepResultMs: 4,
  /** Attempts that began within the last minute, while there was a rate. */
  started: 5,
  /** The sum of `ready` of all groups. */
  ready: 6,
  lastTurn: 7,
  /** The first group that has not been adjusted to changed settings yet. */
  reviewFrom: 8,
} as const;

/** The numbers in the head of a group. */
export const Group = {
  /** The group's own limits plus 1; 0: those of the queue hold. */
  maxTaken: 0,
  perMinute: 1,
  started: 2,
  waiting: 3,
  taken: 4,
  /** Jobs in all states. */
  jobs: 5,
  /** How many jobs its limits allow to be taken now. */
  ready: 6,
  /** Its place among the groups that are ready; 0: it has none. */
  turn: 7,
} as const;

/** Points to one group of a queue. `JobGroups` moves it, and it is valid until a group is added or removed. */
export class GroupCursor extends NumberRow {
  readonly key: JobKey = new JobKey();
  /** The second head of its queue. */
  readonly rules: NumberRow;

  constructor(rules: NumberRow) {
    super();
    this.rules = rules;
  }

  /** Returns one of its limits: its own, or else the queue's for all groups; 0: none. */
  limit(own: number, common: number): number {
    if (this.key.id === UNGROUPED) return 0;
    const limit = this.get(own);
    return limit > 0 ? limit - 1 : this.rules.get(common);
  }

  /** Counts jobs that it gains or loses permanently. */
  countJobs(change: number): void {
    if (this.key.id !== UNGROUPED) this.add(Group.jobs, change);
  }
}
