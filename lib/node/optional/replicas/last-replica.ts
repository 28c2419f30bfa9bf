import { canElect, isVoter } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import { pause } from '../../../util/runtime.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { isChanging } from '../../4-serve-requests/members/config-change.ts';
import type { ReplicaSlot, StandIns } from '../../0-base/options/node-options.ts';

/**
 * The times below are counted in election timeouts. A replica that is still running this long after the
 * others have closed is assumed to stay.
 */
const STAYS_AFTER = 2;
const LOOK_EVERY = 0.05;
const CHANGE_LIMIT = 30;

export type LastReplicaDeps = Pick<CommonDeps, 'connected' | 'core' | 'options'>;

/**
 * Keeps a cluster going whose replicas were closed until one voter was left.
 *
 * The others cannot give it their votes when they close, because a cluster that stops as a whole looks the same to them,
 * and would then depend on a single directory. So the last replica waits until it is clear that it stays. Then it runs
 * their nodes from their directories, as *stand-ins*, until an ordinary change of the members has made it the only
 * voter. No step is forced, so a crash or a returning replica at any moment is harmless.
 *
 * Their slots are only borrowed. A returning replica waits for them, so they are given back as soon as the change is done,
 * another member is connected, or the change has taken too long.
 */
export class LastReplica {
  readonly #deps: LastReplicaDeps;
  readonly #slot: ReplicaSlot;
  /** When to act, if this node is still alone by then. */
  #dueMs: number;
  #running: Promise<void> | null = null;
  #isClosed = false;

  constructor(deps: LastReplicaDeps, slot: ReplicaSlot) {
    this.#deps = deps;
    this.#slot = slot;
    // After a start it waits longer, because the others may be starting, too.
    this.#dueMs = deps.options.runtime.now() + slot.replaceAfterMs;
  }

  /** Called at intervals. */
  look(): void {
    const { core, options } = this.#deps;
    const { electionTimeoutMs, id, logger, runtime } = options;
    const { standIns } = this.#slot;
    if (standIns === null || this.#running !== null || this.#isClosed) return;
    if (this.#hasCompany([])) this.#dueMs = runtime.now() + STAYS_AFTER * electionTimeoutMs;
    if (runtime.now() < this.#dueMs || !isVoter(core.config, id) || this.#canElectWith([])) return;
    this.#running = this.#collectVotes(standIns)
      .catch((err: unknown) => logger.warn({ err }, 'cannot run the node of a replica that was closed'))
      .finally(() => {
        this.#running = null;
        this.#dueMs = runtime.now() + this.#slot.replaceAfterMs;
      });
  }

  /** Resolves when no stand-in runs any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  async #collectVotes(standIns: StandIns): Promise<void> {
    const { core, options } = this.#deps;
    const { electionTimeoutMs, logger, runtime } = options;
    try {
      const voters = [...core.config.voters, ...core.config.outgoing];
      const ids = await standIns.start(voters, (some) => this.#canElectWith(some));
      if (ids === null || !this.#canElectWith(ids)) return;
      logger.info(
        {},
        `all other replicas were closed: this replica temporarily runs ${namedNodes(ids)} until it is the only voter`,
      );
      const deadlineMs = runtime.now() + CHANGE_LIMIT * electionTimeoutMs;
      const isOver = (): boolean =>
        (core.role === 'leader' && this.#canElectWith([]) && !isChanging(core)) || this.#hasCompany(ids);
      while (!isOver() && !this.#isClosed && runtime.now() < deadlineMs)
        await pause(runtime, LOOK_EVERY * electionTimeoutMs);
    } finally {
      await standIns.close();
    }
  }

  #canElectWith(others: readonly NodeId[]): boolean {
    const { core, options } = this.#deps;
    return canElect(core.config, (id) => id === options.id || others.includes(id));
  }

  #hasCompany(standIns: readonly NodeId[]): boolean {
    const { connected, core } = this.#deps;
    return core.config.members.some(({ id }) => connected.has(id) && !standIns.includes(id));
  }
}
