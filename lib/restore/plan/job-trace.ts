import { randomUUID } from 'node:crypto';
import { Status } from '../../../protocol/constants.ts';
import { Maps } from '../../data/maps/operations.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import {
  type CopySource,
  type JobId,
  type JobStanding,
  runOn,
  type SourceJob,
} from '../../operations/data-copy.ts';
import { hashOf } from '../copy/copy-progress.ts';
import type { Item } from '../copy/copy-sender.ts';
import { queueMark, type Substitutes, substitutesAt, substitutesIn } from '../copy/receipts.ts';
import {
  commandOf,
  type LoggedCommand,
  namespaceDroppedBy,
  opIn,
  readChange,
  visitCommands,
} from '../replay/logged-commands.ts';
import type { PastState } from '../replay/past-state.ts';
import type { LaterLog } from './later-log.ts';

/** The last thing that the logs record of a job. */
export interface Fate extends SourceJob {
  /**
   * `refused`: the job's transaction has no effect in the running cluster. `unrecorded`: the logs have a gap in which the job
   * may have run.
   */
  state: JobStanding['state'] | 'refused' | 'unrecorded';
  token?: unknown;
  failure?: (() => Uint8Array) | undefined;
  /** The command that removed the job. Absent while its queue has it. */
  removal?: Position | undefined;
  isCancelled?: boolean;
  /** Whether a restore has added the job again. */
  hasReturned?: boolean;
  /** See `Substitutes`. */
  hasSubstitute?: boolean;
}

type Position = Readonly<{ index: number; revision: number; isTransaction: boolean }>;

export interface TracedQueue {
  readonly namespace: string;
  readonly source: CopySource;
  readonly item: Item;
  readonly fates: Map<JobId, Fate>;
  /** Of its last drop. */
  dropRevision: number;
}

export interface TraceDeps {
  newState(): PastState;
  newMachine(): Promise<StateMachine | undefined>;
  /** Commands before this revision are already part of the sources. */
  readonly fromRevision?: number;
  /** Waits until the page files of the sources have taken what was written. */
  caughtUp(): Promise<void> | undefined;
}

/** Replays logs, and records what their commands and timers did to the jobs of a backup. */
export class JobTrace {
  readonly #queues: ReadonlyMap<string, TracedQueue>;
  /** One item of each kind. */
  readonly #kinds: readonly Item[];
  readonly #sources: ReadonlyMap<string, CopySource>;
  readonly #deps: TraceDeps;
  /** The map for the records of failures. It is in the sources, because they are paged. */
  readonly #records = randomUUID();
  #at: Position = { index: 0, revision: 0, isTransaction: false };

  constructor(queues: readonly TracedQueue[], deps: TraceDeps) {
    this.#queues = new Map(
      queues.map((queue) => [`${queue.namespace} ${queue.item.kind} ${queue.item.name}`, queue]),
    );
    this.#kinds = [...new Map(queues.map(({ item }) => [item.kind, item])).values()];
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
    const observe = (namespace: string): void => {
      if (observed.has(namespace) || !past.hasNamespace(namespace)) return;
      observed.add(namespace);
      for (const { copy, kind } of this.#kinds) {
        const find = (name: string, id: JobId, use: (queue: TracedQueue, fate: Fate) => void): void => {
          const queue = this.#queues.get(`${namespace} ${kind} ${name}`);
          if (queue?.fates.has(id) === true && this.#at.revision >= fromRevision)
            use(queue, queue.fates.get(id)!);
        };
        copy.jobs!.observe(past.source(namespace, 0), {
          onRemoval: (name, id, standing) =>
            find(name, id, (queue, fate) => fate.removal ?? this.#record(queue, fate, standing(), this.#at)),
          onReturn: (name, id) => find(name, id, (...job) => returned.push(job)),
        });
      }
    };
    let isStarted = false as boolean;
    const start = (): void => {
      isStarted = true;
      for (const namespace of past.namespaces()) noteSubstitutes(substitutesAt(past.source(namespace, 0)));
      for (const queue of all) {
        observe(queue.namespace);
        if (isHeir) this.#inherit(queue, stateOf(queue), log);
      }
    };
    try {
      await past.load(await log.content(), await this.#deps.newMachine(), {
        index: log.index + 1,
        isDone: false,
        onStart: start,
        onEntry: () => this.#deps.caughtUp(),
        onCommand: (body, { index, revision = 0 }, run) => {
          const command = commandOf(body);
          this.#at = { index, revision, isTransaction: command.conditions !== null };
          // A note that was refused can only make a job unknown, which is the safe side.
          noteSubstitutes(command.changes.flatMap(substitutesIn));
          if (revision < fromRevision) return;
          if (this.#sources.has(command.namespace)) observe(command.namespace);
          const dropped = this.#deletedBy(command, false).map((queue) => [queue, survey(queue)] as const);
          const isApplied = run().status === Status.ok;
          for (const [queue, jobs] of isApplied ? dropped : []) {
            queue.dropRevision = revision;
            // A namespace that is created again has new parts.
            if (!past.hasNamespace(queue.namespace)) observed.delete(queue.namespace);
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
      // Other jobs may get the same IDs.
      for (const { fates } of this.#deletedBy(command, true))
        for (const fate of fates.values()) fate.removal ??= this.#at;
    });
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
    Object.assign(fate, { state, token, removal, failure: undefined, isCancelled: false });
    if (failure === undefined || fate.isFailed) return;
    const where = { name: this.#records, key: hashOf([item.kind, item.name, fate.id], 32) };
    runOn(source, Maps.put, { ...where, value: failure });
    fate.failure = () => runOn(source, Maps.get, where)!['value'] as Uint8Array;
  }

  /** Reads what workers and clients have said of jobs that were gone. `isApplied` is null without a replay. */
  #readReports({ changes, conditions, namespace }: LoggedCommand, isApplied: boolean | null): void {
    for (const step of [...(conditions ?? []), ...changes])
      for (const { copy, kind } of this.#kinds.filter((each) =>
        each.copy.jobs!.reporting.includes(opIn(step)),
      )) {
        const source = this.#sources.get(namespace);
        const report = source && readChange(step, (elements) => copy.jobs!.reportOf(elements, source));
        const queue = report && this.#queues.get(`${namespace} ${kind} ${report.name}`);
        if (!queue) continue;
        const { cancelled = [], reported = [], required = [], succeeded = [] } = report;
        for (const id of reported) if (queue.fates.has(id)) (queue.item.jobs!.reported ??= new Set()).add(id);
        // A cancellation that found nothing still says what the app wants. One that found another job does not.
        for (const fate of cancelled.flatMap((id) => queue.fates.get(id) ?? []))
          fate.isCancelled ||= fate.removal === this.#at || (isApplied === false && conditions === null);
        for (const [id, token] of [...succeeded, ...required.map((each) => [each, null] as const)]) {
          const fate = queue.fates.get(id);
          const isOfJob =
            fate?.removal === undefined
              ? isApplied === null
              : fate.state === 'held' && (token ?? fate.token) === fate.token;
          // The handler has run to its end, unless its transaction was refused first: it may have caught that error.
          if (fate !== undefined && isOfJob && !['refused', 'finished'].includes(fate.state))
            fate.state = conditions === null ? 'finished' : 'refused';
        }
      }
  }

  /** Returns the queues that a command drops, and with `orEmpties` also those from which it deletes jobs. */
  #deletedBy({ changes, namespace }: LoggedCommand, orEmpties: boolean): TracedQueue[] {
    return changes.flatMap((change) => {
      const dropped = namespaceDroppedBy(change);
      if (dropped !== null) return [...this.#queues.values()].filter((queue) => queue.namespace === dropped);
      return this.#kinds.flatMap(({ copy, kind }) => {
        const deletion = copy.destructive.includes(opIn(change)) ? readChange(change, copy.deletionOf) : null;
        if (deletion === null || (deletion.capture !== undefined && !orEmpties)) return [];
        return this.#queues.get(`${namespace} ${kind} ${deletion.name}`) ?? [];
      });
    });
  }
}

function standingOf({ item }: TracedQueue, fate: Fate, state: CopySource | null): JobStanding | null {
  return state && item.copy.jobs!.standingIn(state, item.name, fate);
}
