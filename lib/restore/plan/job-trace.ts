import { randomUUID } from 'node:crypto';
import { Status } from '../../../protocol/constants.ts';
import { DEFAULT_NAMESPACE, isNamespace } from '../../../protocol/namespaces.ts';
import type { Answer } from '../../client/client-core.ts';
import { Maps } from '../../data/maps/operations.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import {
  type CopySource,
  type JobId,
  type JobObserver,
  type JobStanding,
  runOn,
  type SourceJob,
} from '../../operations/data-copy.ts';
import { hashOf } from '../copy/copy-progress.ts';
import type { Item } from '../copy/copy-sender.ts';
import { queueMark, type Substitutes, substitutesAt, substitutesIn } from '../copy/receipts.ts';
import type { CommandDeletion, DestructiveCommands } from '../replay/destructive-commands.ts';
import { commandOf, type LoggedCommand, opIn, readChange, visitCommands } from '../replay/logged-commands.ts';
import type { PastState } from '../replay/past-state.ts';
import { DeletionOrder } from './deletion-order.ts';
import type { LaterLog } from './later-log.ts';

/** The last state of a job that the logs record. */
export interface Fate extends SourceJob {
  /**
   * `refused`: the job's transaction has no effect in the running cluster. `unrecorded`: the logs have a gap in which the job
   * may have run. `doubted`: its worker reported success after both the job and other data were deleted, so the handler may
   * have returned because it found nothing to do.
   */
  state: JobStanding['state'] | 'refused' | 'unrecorded' | 'doubted';
  token?: unknown;
  failure?: (() => Uint8Array) | undefined;
  /** The command that removed the job. Absent while its queue has it. */
  removal?: Position | undefined;
  isCancelled?: boolean;
  /** Whether a restore has added the job again. */
  hasReturned?: boolean;
  /** See `Substitutes`. */
  hasSubstitute?: boolean;
  /** `DeletionOrder.count` when the job was last added. Absent if that was before the replayed log. */
  addedAt?: number;
}

type Position = Readonly<{ index: number; revision: number; isTransaction: boolean }>;

export interface TracedQueue {
  readonly namespace: string;
  readonly source: CopySource;
  readonly item: Item;
  readonly fates: Map<JobId, Fate>;
  /** The revision at which the queue was last dropped; 0 if it was not. */
  dropRevision: number;
  /** The schedules that have added a job since the restore point. */
  readonly fired: Set<string>;
}

/** A kind of queue. */
export type QueueKind = Pick<Item, 'kind' | 'copy'>;

/** A queue that has no plan, with the number of jobs that were added to it after the restore point. */
export interface LaterQueue extends QueueKind {
  readonly namespace: string;
  readonly name: string;
  later: number;
}

export interface TraceScope {
  readonly queues: readonly TracedQueue[];
  readonly kinds: readonly QueueKind[];
  /** Whether `JobTrace.others` is wanted. */
  readonly countsOthers: boolean;
  readonly commands: DestructiveCommands;
}

export interface TraceDeps {
  newState(): PastState;
  newMachine(): Promise<StateMachine | undefined>;
  /** Commands before this revision are already part of the sources. */
  readonly fromRevision?: number;
  /** Waits until the page files of the sources have taken what was written. */
  caughtUp(): Promise<void> | undefined;
  /** See `MemoryBudget.check`. */
  readonly checkMemory?: () => void;
}

/** Replays logs, and records what their commands and timers did to the jobs of a backup. */
export class JobTrace {
  /** The queues of all namespaces that are not traced. */
  readonly others: Map<string, LaterQueue> = new Map();
  readonly #queues: ReadonlyMap<string, TracedQueue>;
  readonly #scope: TraceScope;
  readonly #deletions = new DeletionOrder();
  /**
   * For each queue, its jobs by key. Built when the first job with a key is added after the restore point.
   */
  readonly #keyed = new Map<TracedQueue, Map<string, Fate[]>>();
  readonly #sources: ReadonlyMap<string, CopySource>;
  readonly #deps: TraceDeps;
  /**
   * The name of a temporary map for failure records. It is stored in the source states, because those are
   * paged to disk.
   */
  readonly #records = randomUUID();
  #at: Position = { index: 0, revision: 0, isTransaction: false };

  constructor(scope: TraceScope, deps: TraceDeps) {
    const { queues } = scope;
    this.#queues = new Map(
      queues.map((queue) => [`${queue.namespace} ${queue.item.kind} ${queue.item.name}`, queue]),
    );
    this.#scope = scope;
    this.#sources = new Map(queues.map(({ namespace, source }) => [namespace, source]));
    this.#deps = deps;
  }

  /** `isHeir`: the log is that of a restored cluster, which continues the log of the previous call. */
  async replay(log: LaterLog, isHeir: boolean): Promise<void> {
    const past = this.#deps.newState();
    const { fromRevision = 0 } = this.#deps;
    const all = [...this.#queues.values()];
    const marked = new Map(all.map(({ fates, item, namespace }) => [queueMark(namespace, item), fates]));
    const noteSubstitutes = (notes: Iterable<Substitutes>): void => {
      for (const { ids, mark } of notes)
        for (const fates of mark === undefined ? marked.values() : [marked.get(mark)])
          for (const fate of ids.flatMap((id) => fates?.get(id) ?? [])) fate.hasSubstitute = true;
    };
    const observed = new Set<string>();
    const returned: [TracedQueue, Fate][] = [];
    const stateOf = ({ namespace }: TracedQueue): CopySource | null =>
      past.hasNamespace(namespace) ? past.source(namespace, 0) : null;
    /** Returns where the jobs of a queue stand that have not been removed. */
    const survey = (queue: TracedQueue): [Fate, JobStanding | null][] => {
      const state = stateOf(queue);
      return [...queue.fates.values()]
        .filter(({ removal }) => removal === undefined)
        .map((fate) => [fate, standingOf(queue, fate, state)]);
    };
    let isStarted = false as boolean;
    const isLater = (): boolean => isStarted && this.#at.revision >= fromRevision;
    const observe = (namespace: string): void => {
      if (!this.#scope.countsOthers && !this.#sources.has(namespace)) return;
      if (observed.has(namespace) || !isNamespace(namespace)) return;
      if (namespace !== DEFAULT_NAMESPACE && !past.hasNamespace(namespace)) past.createNamespace(namespace);
      if (!past.hasNamespace(namespace)) return;
      observed.add(namespace);
      for (const each of this.#scope.kinds)
        each.copy.jobs!.observe(
          past.source(namespace, 0),
          this.#observerOf(namespace, each, isLater, returned),
        );
    };
    const noteApplied = (deletions: readonly CommandDeletion[]): void => {
      for (const deletion of deletions) {
        this.#deletions.add(deletion);
        // A namespace that is created again has new parts.
        if (deletion.kind === undefined) observed.delete(deletion.name);
      }
    };
    const onEarlier = (body: Uint8Array, run: () => Answer): void => {
      const command = commandOf(body);
      observe(command.namespace);
      if (run().status === Status.ok) noteApplied(this.#scope.commands.deletionsIn(command));
    };
    const start = (): void => {
      isStarted = true;
      for (const namespace of past.namespaces()) {
        noteSubstitutes(substitutesAt(past.source(namespace, 0)));
        observe(namespace);
      }
      for (const queue of all) {
        queue.item.plan!.later ??= 0;
        if (isHeir) this.#inherit(queue, stateOf(queue), log);
      }
    };
    try {
      await past.load(await log.content(), await this.#deps.newMachine(), {
        index: log.index + 1,
        isDone: false,
        onStart: start,
        onEarlier,
        onEntry: () => this.#deps.caughtUp(),
        onCommand: (body, { index, revision = 0 }, run) => {
          const command = commandOf(body);
          this.#at = { index, revision, isTransaction: command.conditions !== null };
          // A note that was refused can only make a job unknown, which is the safe side.
          noteSubstitutes(command.changes.flatMap(substitutesIn));
          if (revision < fromRevision) {
            onEarlier(body, run);
            return;
          }
          observe(command.namespace);
          const deletions = this.#scope.commands.deletionsIn(command);
          const dropped = this.#queuesOf(deletions, false).map((queue) => [queue, survey(queue)] as const);
          const isApplied = run().status === Status.ok;
          if (isApplied) noteApplied(deletions);
          for (const [queue, jobs] of isApplied ? dropped : []) {
            queue.dropRevision = revision;
            for (const [fate, standing] of jobs) this.#record(queue, fate, standing, this.#at);
          }
          for (const [queue, fate] of returned.splice(0))
            if (this.#rejoin(queue, fate, stateOf(queue))) fate.hasReturned = true;
          this.#readReports(command, isApplied);
          // Timers run between the commands.
          this.#at = { index, revision, isTransaction: false };
        },
      });
      if (!isStarted) start();
      for (const queue of all)
        for (const [fate, standing] of survey(queue))
          this.#record(queue, fate, standing, standing ? undefined : this.#at);
    } finally {
      await past.close();
    }
  }

  /** For a log that cannot be replayed: only a success that a worker has reported outside a transaction is still a fact. */
  async scan(log: LaterLog): Promise<void> {
    await visitCommands(log.entries(), (command) => {
      this.#readReports(command, null);
      const deletions = this.#scope.commands.deletionsIn(command);
      for (const deletion of deletions) this.#deletions.add(deletion);
      // Once a queue has been dropped or emptied, other jobs may get the same IDs, so later reports are not
      // about these jobs.
      for (const { fates } of this.#queuesOf(deletions, true))
        for (const fate of fates.values()) fate.removal ??= this.#at;
    });
  }

  /** `isLater` says whether the replay has passed the restore point. The jobs that a restore adds are put into `returned`. */
  #observerOf(
    namespace: string,
    { copy, kind }: QueueKind,
    isLater: () => boolean,
    returned: [TracedQueue, Fate][],
  ): JobObserver {
    const keyOf = (name: string): string => `${namespace} ${kind} ${name}`;
    const find = (name: string, id: JobId): [TracedQueue | undefined, Fate | undefined] => {
      const queue = this.#queues.get(keyOf(name));
      return [queue, queue?.fates.get(id)];
    };
    const count = (name: string, queue: TracedQueue | undefined): void => {
      if (queue !== undefined) queue.item.plan!.later!++;
      else if (this.others.has(keyOf(name))) this.others.get(keyOf(name))!.later++;
      else if (this.#scope.countsOthers)
        this.others.set(keyOf(name), { namespace, kind, copy, name, later: 1 });
    };
    return {
      onRemoval: (name, id, standing) => {
        const [queue, fate] = isLater() ? find(name, id) : [];
        if (fate !== undefined && fate.removal === undefined)
          this.#record(queue!, fate, standing(), this.#at);
      },
      onReturn: (name, id) => {
        const [queue, fate] = find(name, id);
        if (fate !== undefined) fate.addedAt = this.#deletions.count;
        if (!isLater()) return;
        if (fate !== undefined) returned.push([queue!, fate]);
        else if (queue?.item.jobs!.live.has(id) !== true) count(name, queue);
      },
      onAddition: (name, id, keys = []) => {
        const [queue, fate] = find(name, id);
        if (isLater()) {
          count(name, queue);
          for (const key of keys) if (queue !== undefined) this.#noteKey(queue, key);
        } else if (fate !== undefined) fate.addedAt = this.#deletions.count;
      },
      onFiring: (name, schedule) => {
        if (isLater()) this.#queues.get(keyOf(name))?.fired.add(schedule);
      },
    };
  }

  /**
   * Notes that a job added after the restore point has this key. It may replace the work of a removed job
   * with that key; for a job that is still queued, it is only a successor.
   */
  #noteKey(queue: TracedQueue, key: string): void {
    let byKey = this.#keyed.get(queue);
    if (byKey === undefined) {
      this.#keyed.set(queue, (byKey = new Map<string, Fate[]>()));
      for (const fate of queue.fates.values())
        for (const each of fate.isFailed ? [] : (fate.keys ?? []))
          if (byKey.get(each)?.push(fate) === undefined) byKey.set(each, [fate]);
    }
    for (const { id, removal, state } of byKey.get(key) ?? [])
      if (removal !== undefined && state !== 'finished') queue.item.plan!.reusedKeys.set(id, key);
  }

  /** Carries the jobs over into the first state of a restored cluster, which lacks all that happened after the fork. */
  #inherit(queue: TracedQueue, state: CopySource | null, { forkIndex = Infinity, index }: LaterLog): void {
    for (const fate of queue.fates.values()) {
      const isAbandoned = fate.removal === undefined || fate.removal.index > forkIndex;
      if (isAbandoned && fate.state !== 'finished' && fate.state !== 'failed') fate.state = 'unrecorded';
      else if (isAbandoned && fate.state === 'finished' && fate.removal?.isTransaction === true)
        // The restored cluster may have run it again before its first base.
        fate.state = index > forkIndex ? 'unrecorded' : 'refused';
      fate.removal ??= this.#at;
      this.#rejoin(queue, fate, state);
    }
  }

  #rejoin(queue: TracedQueue, fate: Fate, state: CopySource | null): boolean {
    const standing = standingOf(queue, fate, state);
    if (standing === null || fate.state === 'finished') return false;
    this.#record(queue, fate, standing);
    return true;
  }

  #record({ item, source }: TracedQueue, fate: Fate, standing: JobStanding | null, removal?: Position): void {
    const { failure, state = 'unrecorded', token } = standing ?? {};
    this.#deps.checkMemory?.();
    Object.assign(fate, { state, token, removal, failure: undefined, isCancelled: false });
    if (failure === undefined || fate.isFailed) return;
    const where = { name: this.#records, key: hashOf([item.kind, item.name, fate.id], 32) };
    runOn(source, Maps.put, { ...where, value: failure });
    fate.failure = () => runOn(source, Maps.get, where)!['value'] as Uint8Array;
  }

  /** Reads what workers and clients have said of jobs that were gone. `isApplied` is null without a replay. */
  #readReports({ changes, conditions, namespace }: LoggedCommand, isApplied: boolean | null): void {
    for (const step of [...(conditions ?? []), ...changes])
      for (const { copy, kind } of this.#scope.kinds.filter((each) =>
        each.copy.jobs!.reporting.includes(opIn(step)),
      )) {
        const source = this.#sources.get(namespace);
        const report = source && readChange(step, (elements) => copy.jobs!.reportOf(elements, source));
        const queue = report && this.#queues.get(`${namespace} ${kind} ${report.name}`);
        if (!queue) continue;
        const { cancelled = [], reported = [], required = [], succeeded = [] } = report;
        for (const id of reported) if (queue.fates.has(id)) (queue.item.jobs!.reported ??= new Set()).add(id);
        // A cancellation that found no job still shows that the app wants this job cancelled. A cancellation
        // that removed another job with the same ID does not.
        for (const fate of cancelled.flatMap((id) => queue.fates.get(id) ?? []))
          fate.isCancelled ||= fate.removal === this.#at || (isApplied === false && conditions === null);
        for (const [id, token] of [...succeeded, ...required.map((each) => [each, null] as const)]) {
          const fate = queue.fates.get(id);
          const isOfJob =
            fate?.removal === undefined
              ? isApplied === null
              : fate.state === 'held' && (token ?? fate.token) === fate.token;
          // The report shows that the handler finished. A job whose transaction was refused stays `refused`,
          // because its handler may have caught that error.
          if (fate === undefined || !isOfJob || ['refused', 'finished'].includes(fate.state)) continue;
          const mayLackData =
            fate.removal !== undefined &&
            this.#deletions.hasOtherSince(fate.addedAt ?? 0, namespace, queue.item);
          fate.state = conditions !== null ? 'refused' : mayLackData ? 'doubted' : 'finished';
        }
      }
  }

  /** Returns the queues that these deletions drop, and with `orEmpties` also those from which they delete jobs. */
  #queuesOf(deletions: readonly CommandDeletion[], orEmpties: boolean): TracedQueue[] {
    return deletions.flatMap(({ capture, kind, name, namespace }) => {
      if (kind === undefined) return this.#scope.queues.filter((queue) => queue.namespace === name);
      if (capture !== undefined && !orEmpties) return [];
      return this.#queues.get(`${namespace} ${kind} ${name}`) ?? [];
    });
  }
}

function standingOf({ item }: TracedQueue, fate: Fate, state: CopySource | null): JobStanding | null {
  return state && item.copy.jobs!.standingIn(state, item.name, fate);
}
