import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { NamespaceOp } from '../../data/namespaces/operations.ts';
import type { CopySource, JobId, JobReport } from '../../operations/data-copy.ts';
import type { Item } from './copy-sender.ts';
import { elementsOf, type LoggedCommand, opIn, readChange } from '../replay/logged-commands.ts';

/**
 * Reads the log after a state, and moves the jobs that have finished from `missing` to `JobChoice.spent`. A
 * report that the cluster has refused counts, too: the job's handler has run to its end. That does not hold for a job that
 * a transaction acknowledges, because a refused transaction has none of the job's effects. Only a replay can finish such a job.
 */
export class EndedJobs {
  /** The queues in which jobs have ended that the state does not have, such as copies of its own. */
  readonly withOthers: Set<Item> = new Set();
  /** Jobs of `missing` that have been cancelled. They stay there. */
  readonly cancelled: ReadonlyMap<Item, Set<JobId>>;
  /** Jobs of `missing` of which an attempt has failed. They stay there, too. */
  readonly failed: ReadonlyMap<Item, Set<JobId>>;
  namespaceDrops = 0;
  readonly #source: CopySource;
  readonly #namespace: string;
  readonly #missing: ReadonlyMap<Item, Set<JobId>>;
  readonly #byOp: ReadonlyMap<number, Item>;
  readonly #byName: ReadonlyMap<string, Item>;
  /** Once a queue gives its ids again, a report can mean an old job only if a worker had that. */
  readonly #takenBeforeReuse = new Map<Item, ReadonlyMap<JobId, unknown>>();
  readonly #inTransactions = new Set<string>();

  constructor(source: CopySource, namespace: string, missing: ReadonlyMap<Item, Set<JobId>>) {
    const items = [...missing.keys()];
    this.cancelled = new Map(items.map((item) => [item, new Set()]));
    this.failed = new Map(items.map((item) => [item, new Set()]));
    this.#source = source;
    this.#namespace = namespace;
    this.#missing = missing;
    this.#byOp = new Map(items.flatMap((item) => item.copy.jobs!.finishing.map((op) => [op, item] as const)));
    this.#byName = new Map(items.map((item) => [`${item.kind} ${item.name}`, item]));
  }

  read({ changes, conditions, namespace }: LoggedCommand, entriesBefore: number): void {
    for (const change of changes) {
      if (dropsNamespace(change, this.#namespace) && this.namespaceDrops++ === 0)
        for (const item of this.#missing.keys()) this.#takenBeforeReuse.set(item, this.#takenOf(item));
      const like = namespace === this.#namespace ? this.#byOp.get(opIn(change)) : undefined;
      const report =
        like && readChange(change, (elements) => like.copy.jobs!.finishedBy(elements, this.#source));
      const item = report && this.#byName.get(`${like.kind} ${report.name}`);
      if (!item) continue;
      const keyOf = ([id]: JobReport['jobs'][number]): string => `${id} ${item.kind} ${item.name}`;
      if (conditions !== null && report.isCancel !== true)
        for (const job of report.jobs)
          if (this.#missing.get(item)!.has(job[0])) this.#inTransactions.add(keyOf(job));
      // A handler may catch the refusal and return, and then its worker sends an `ack`.
      const jobs = report.jobs.filter(
        (job) => report.isCancel === true || !this.#inTransactions.has(keyOf(job)),
      );
      this.#mark(item, { ...report, jobs }, entriesBefore);
    }
  }

  #mark(
    item: Item,
    { failures = [], isCancel, jobs, reported = [], reusesIds }: JobReport,
    entriesBefore: number,
  ): void {
    // Whether the queue was busy is known only right after the state. In doubt, no job runs again.
    if (
      reusesIds === 'always' ||
      (reusesIds === 'unlessBusy' && entriesBefore === 0 && this.#takenOf(item).size === 0)
    )
      this.#takenBeforeReuse.set(item, this.#takenOf(item));
    const taken = this.#takenBeforeReuse.get(item);
    const { spent } = item.jobs!;
    const couldBeOld = (id: JobId, token: unknown): boolean =>
      taken === undefined || (taken.has(id) && taken.get(id) === token);
    for (const id of reported)
      if (this.#missing.get(item)!.has(id)) (item.jobs!.reported ??= new Set()).add(id);
    for (const [id, token] of failures)
      if (couldBeOld(id, token) && this.#missing.get(item)!.has(id)) this.failed.get(item)!.add(id);
    for (const [id, token] of jobs) {
      const mayBeOld = couldBeOld(id, token);
      if (isCancel === true) {
        if (mayBeOld && this.#missing.get(item)!.has(id)) this.cancelled.get(item)!.add(id);
      } else if (mayBeOld && this.#missing.get(item)!.delete(id)) spent.add(id);
      else if (!spent.has(id)) this.withOthers.add(item);
    }
  }

  #takenOf({ copy, name }: Item): ReadonlyMap<JobId, unknown> {
    return copy.jobs!.taken(this.#source, name);
  }
}

export function dropsNamespace(change: Uint8Array, namespace: string): boolean {
  return (
    opIn(change) === NamespaceOp.drop &&
    namespace !== DEFAULT_NAMESPACE &&
    elementsOf(change)[1] === namespace
  );
}
