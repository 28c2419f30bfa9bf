import { Status } from '../../../protocol/constants.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { Maps } from '../../data/maps/operations.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import { type CopySource, type JobId, runOn } from '../../operations/data-copy.ts';
import type { Item } from '../copy/copy-sender.ts';
import { dropsNamespace } from '../copy/ended-jobs.ts';
import { commandOf, opIn, readChange } from '../replay/logged-commands.ts';
import { PastState, type ReplayWatcher } from '../replay/past-state.ts';
import type { LaterLog } from './later-log.ts';

export type JobsByQueue = ReadonlyMap<Item, Set<JobId>>;

/** Rebuilds states after the restore point, to learn what the commands in the log do not reveal about the jobs of `source`. */
export class JobReplay {
  readonly #namespace: string;
  readonly #newMachine: () => Promise<StateMachine | undefined>;
  /** Holds the records of failures, which may exceed the memory. Null until the first failure. */
  #scratch: { readonly state: PastState; readonly records: CopySource } | null = null;

  constructor(namespace: string, newMachine: () => Promise<StateMachine | undefined>) {
    this.#namespace = namespace;
    this.#newMachine = newMachine;
  }

  /** Calls `use` with the first state of `log`, and those of `jobs` that it contains. Other jobs may have reused the remaining IDs. */
  async withInherited(
    log: LaterLog,
    source: CopySource,
    jobs: JobsByQueue,
    use: (start: CopySource, inherited: JobsByQueue) => Promise<void>,
  ): Promise<JobsByQueue> {
    const past = new PastState();
    const inherited = new Map<Item, Set<JobId>>();
    try {
      await past.load(await log.content('start'), await this.#newMachine());
      if (!past.hasNamespace(this.#namespace)) return inherited;
      const start = past.source(this.#namespace, source.nowMs);
      for (const [item, ids] of jobs) {
        const same = [...ids].filter((id) => item.copy.jobs!.isSameIn(start, source, item.name, id));
        if (same.length > 0) inherited.set(item, new Set(same));
      }
      await use(start, inherited);
      return inherited;
    } finally {
      await past.close();
    }
  }

  /**
   * Sets `JobChoice.failures` for those of `jobs` that were failed jobs when `log` last contained them. This requires a replay,
   * because a `fail` command does not show whether the attempt was the last one, and an expired lease has no command.
   * Jobs whose acknowledgement was applied become spent.
   */
  async findOutcomes(
    log: LaterLog,
    source: CopySource,
    jobs: JobsByQueue,
    withFailures: boolean,
  ): Promise<void> {
    const past = new PastState();
    const namespace = this.#namespace;
    const items = [...jobs.keys()];
    const examine = (state: CopySource, item: Item, id: JobId): void => {
      const tracking = item.copy.jobs!;
      if (withFailures && tracking.isSameIn(state, source, item.name, id))
        this.#record(item, id, tracking.failures!.read(state, item.name, id));
    };
    const examineAll = (queues: readonly Item[]): void => {
      if (queues.length === 0 || !past.hasNamespace(namespace)) return;
      const state = past.source(namespace, source.nowMs);
      for (const item of queues) for (const id of jobs.get(item)!) examine(state, item, id);
    };
    const destructive = new Set(items.flatMap(({ copy }) => copy.destructive));
    let isDone = false;
    const watcher: ReplayWatcher = {
      index: log.index + 1,
      get isDone() {
        return isDone;
      },
      onStart() {
        examineAll(items);
        const state = past.source(namespace, source.nowMs);
        for (const failures of new Set(items.map(({ copy }) => copy.jobs!.failures!)))
          failures.beforeRemoval(state, (id) => {
            for (const [item, ids] of jobs) if (ids.has(id)) examine(state, item, id);
          });
      },
      onCommand(body, _, run) {
        const command = commandOf(body);
        const acknowledged: [Item, JobId][] = [];
        for (const item of command.namespace === namespace ? items : [])
          for (const change of command.changes) {
            const tracking = item.copy.jobs!;
            if (!tracking.finishing.includes(opIn(change))) continue;
            const report = readChange(change, (elements) => tracking.finishedBy(elements, source));
            if (report?.name !== item.name || report.isCancel === true) continue;
            for (const [id] of report.jobs) if (jobs.get(item)!.has(id)) acknowledged.push([item, id]);
          }
        const isThere = ([{ copy, name }, id]: [Item, JobId]): boolean =>
          copy.jobs!.isSameIn(past.source(namespace, source.nowMs), source, name, id);
        const held = command.conditions === null ? acknowledged.filter(isThere) : acknowledged;
        for (const change of command.changes)
          if (dropsNamespace(change, namespace)) {
            examineAll(items);
            // A new namespace with this name may reuse the job IDs.
            isDone = run().status === Status.ok;
          } else if (command.namespace === namespace && destructive.has(opIn(change)))
            examineAll(items.filter((item) => dropsQueue(change, item)));
        if (held.length > 0 && run().status === Status.ok)
          for (const [item, id] of held) if (!isThere([item, id])) item.jobs!.spent.add(id);
      },
      onEntry: () => this.#scratch?.state.caughtUp(),
    };
    try {
      await past.load(await log.content('end'), await this.#newMachine(), watcher);
      if (!watcher.isDone) examineAll(items);
    } finally {
      await past.close();
    }
  }

  /** The failures can no longer be read afterwards. */
  async close(): Promise<void> {
    await this.#scratch?.state.close();
  }

  #record({ jobs, name }: Item, id: JobId, value: Uint8Array | null): void {
    if (value === null) {
      jobs!.failures?.delete(id);
      return;
    }
    if (this.#scratch === null) {
      const state = new PastState();
      state.beginEmpty(0);
      this.#scratch = { state, records: state.source(DEFAULT_NAMESPACE, 0) };
    }
    const { records } = this.#scratch;
    runOn(records, Maps.put, { name, key: String(id), value });
    (jobs!.failures ??= new Map()).set(
      id,
      () => runOn(records, Maps.get, { name, key: String(id) })!['value'] as Uint8Array,
    );
  }
}

function dropsQueue(change: Uint8Array, { copy, name }: Item): boolean {
  const deletion = readChange(change, copy.deletionOf);
  return deletion?.name === name && deletion.capture === undefined;
}
