import type { NodeId } from '../../../../core/types.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { SnapshotReceiver } from '../../../3-apply-writes/snapshots/snapshot-receiver.ts';

/**
 * In election timeouts: how long a node waits for the snapshot without progress, and how long while it is the
 * leader.
 */
const PATIENCE = 10;
const AS_LEADER = 2;
/** A state of up to this size is fetched whole rather than make a healthy peer rewind. That takes a few seconds. */
const SMALL_STATE_BYTES = 256 << 20;

export interface BulkRepairDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'state'> {
  readonly receiver: Pick<SnapshotReceiver, 'progress'>;
}

/**
 * Decides when to fetch an undamaged snapshot from the leader instead of repairing page by page: if much is
 * missing, or the state is small.
 */
export class BulkRepair {
  /** Whether that snapshot is requested. The leader may have none, so the page-by-page repair continues. */
  isWanted = false;
  /**
   * Whether the node only waits for the snapshot. Applying a command that needs a bad page would make a
   * healthy peer rewind.
   */
  isAwaited = false;
  readonly #deps: BulkRepairDeps;
  #wasFull = false;
  /** The leader whose snapshot `sparePeers` waits for; else 0. */
  #leader: NodeId = 0;
  /** The index of this node's snapshot when `sparePeers` last began to wait. */
  #triedAt = -1;
  #offset: number | undefined;
  #progressMs: number;
  #leadsSinceMs = Infinity;

  constructor(deps: BulkRepairDeps) {
    this.#deps = deps;
    const { log, options, state } = deps;
    const { bad, files } = state.pager;
    this.#progressMs = options.runtime.now();
    const { numbers = [], areMost = false } = log.recovery.shortPages ?? {};
    for (const file of numbers.flatMap((number) => files?.byNumber.get(number) ?? [])) bad.check(file);
    this.isWanted = this.isAwaited = bad.isPaused = bad.listsFew = areMost && this.#isPossible;
  }

  /** `mayHelp`: whether peers may have more than they have supplied. */
  turn(now: number, mayHelp: boolean): void {
    const { core, options, receiver, state } = this.#deps;
    const { isFull } = state.pager.bad;
    this.isWanted = (this.isWanted || (isFull && !this.#wasFull)) && mayHelp && this.#isPossible;
    this.#wasFull = isFull;
    if (!this.isWanted && state.pager.bad.listsFew) this.end();
    if (!this.isAwaited) return;
    const offset = receiver.progress?.offset;
    if (offset === Infinity || (offset ?? 0) > (this.#offset ?? 0))
      [this.#offset, this.#progressMs] = [offset, now];
    this.#leadsSinceMs = core.role === 'leader' ? Math.min(this.#leadsSinceMs, now) : Infinity;
    const untilMs = Math.min(
      this.#progressMs + PATIENCE * options.electionTimeoutMs,
      this.#leadsSinceMs + AS_LEADER * options.electionTimeoutMs,
    );
    if (now >= untilMs || (this.#leader !== 0 && this.#leader !== core.leader)) this.stopWaiting();
  }

  /**
   * Called when a command has met a page that only a peer can supply. That peer would have to rewind to the entry before, and
   * answer nothing meanwhile. So a follower with a small state tries the leader's snapshot first, once.
   */
  sparePeers(now: number): void {
    const { core, log, state } = this.#deps;
    const index = log.snapshots.latest?.meta.index ?? 0;
    if (this.isAwaited || index === this.#triedAt || core.role === 'leader' || core.leader === 0) return;
    if (state.pager.slabBytes > SMALL_STATE_BYTES || !state.pager.room.isAmple || !this.#isPossible) return;
    this.isAwaited = true;
    this.#triedAt = index;
    this.#leader = core.leader;
    this.#progressMs = now;
    this.#offset = undefined;
  }

  /**
   * Called when a peer cannot apply an entry either. The nodes then need each other's pages, so waiting is
   * useless.
   */
  peerIsBlocked(): void {
    if (this.#leader !== 0) this.stopWaiting();
  }

  /**
   * Also called when a peer has damage of its own: that peer needs this node, and has no undamaged snapshot.
   */
  stopWaiting(): void {
    const { pager } = this.#deps.state;
    if (this.isAwaited) pager.onWork();
    this.#leader = 0;
    this.isAwaited = pager.bad.isPaused = false;
  }

  /** Called when a peer's snapshot has replaced the state, or none would help. */
  end(): void {
    const { pager } = this.#deps.state;
    if (pager.bad.listsFew) pager.onWork();
    this.isWanted = pager.bad.listsFew = false;
    this.stopWaiting();
  }

  get #isPossible(): boolean {
    const { core, options } = this.#deps;
    return !core.quarantined && core.config.voters.some((id) => id !== options.id);
  }
}
