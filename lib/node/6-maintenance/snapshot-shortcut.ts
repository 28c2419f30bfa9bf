import { Lane, PeerKind } from '../../../protocol/constants.ts';
import {
  decodeSnapshotOffer,
  encodeSnapshotOffer,
  type SnapshotOffer,
} from '../../../protocol/peer/peer-backlog.ts';
import { canWrite } from '../../core/quorum.ts';
import type { Append, Index, Message, NodeId } from '../../core/types.ts';
import { streamBytesOf } from '../../log/snapshots/snapshot-file.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { PeerFrames } from '../0-base/hooks/hooks.ts';
import { type ApplyBacklog, BEHIND_MS } from '../3-apply-writes/apply/apply-backlog.ts';
import type { PeerBacklogs } from '../3-apply-writes/apply/peer-backlogs.ts';
import type { SnapshotReceiver } from '../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { SnapshotTransfers } from '../3-apply-writes/snapshots/snapshot-transfers.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../3-apply-writes/snapshots/snapshots.ts';
import type { SpaceGuard } from '../1-sensors/disk-space/space-guard.ts';
import type { MemoryGuard } from '../4-serve-requests/shortage/memory-guard.ts';
import type { AnswerCheck } from '../3-apply-writes/answers/answer-check.ts';
import type { OpenedNode } from '../0-base/opened/opened-node.ts';
import type { AnswerRecorder } from '../0-base/opened/answer-recorder.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

/** The assumed speed of a transfer. It is optimistic, because only a transfer that has begun can correct it. */
const BYTES_PER_MS = (400 << 20) / 1000;
/** The log is applied for this share of the transfer's expected time, and never beside it: each would slow the other down. */
const LOG_TRIAL_SHARE = 1 / 3;
/** With cold caches, a shorter trial may overestimate the log's time by this factor. */
const COLD_FACTOR = 3;
/** The transfer is measured for this share of the time that the log would take. */
const TRANSFER_TRIAL_SHARE = 1 / 10;
/** A shorter trial of the log would mostly measure V8's compiler, and of a transfer the start of its threads. */
const MIN_LOG_TRIAL_MS = 100;
const MIN_TRANSFER_TRIAL_MS = 500;
/** In election timeouts: how long a transfer may make no progress, and the longest pause after a failed one. */
const PATIENCE = 3;
const MAX_PAUSE = 64;
/** In heartbeats: how long a commit may take before the leader makes no more offers, and how long an offer holds. */
const OFFER_BEATS = 2;

export interface SnapshotShortcutDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'liveness' | 'log' | 'options' | 'registry' | 'state' | 'transport' | 'wake'
> {
  readonly backlog: Pick<ApplyBacklog, 'entries' | 'msThrough' | 'observedMs'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'all'>;
  readonly receiver: Pick<SnapshotReceiver, 'abandon' | 'arrival' | 'installMs' | 'shortcutIndex'>;
  readonly transfers: Pick<SnapshotTransfers, 'isFreeFor' | 'send' | 'totalBytesOf'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly snapshots: Pick<Snapshots, 'encodingMs'>;
  readonly opened: Pick<OpenedNode, 'restoredMs'>;
  readonly space: Pick<SpaceGuard, 'known' | 'freeBytes' | 'markBytes'>;
  readonly memory: Pick<MemoryGuard, 'full'>;
  readonly answers: Pick<AnswerCheck, 'isInDoubt'>;
  readonly answerRecorder: Pick<AnswerRecorder, 'isChecking'> | null;
}

/** An offer that this node has accepted. */
interface Attempt {
  readonly index: number;
  readonly loadMs: number;
  /** The best average speed so far. */
  bytesPerMs: number;
  /** When the transfer began; `Infinity` until then. */
  beganMs: number;
  offset: number;
  progressMs: number;
  /** When the leader last repeated its offer, which shows that commits do not wait for this node. */
  offeredMs: number;
}

/**
 * Lets a follower install the leader's snapshot instead of applying the log, if that is faster. The leader offers its
 * snapshot to followers that are behind. The follower decides, because only it knows its speed. It measures both ways, and
 * continues with the faster one only.
 *
 * A snapshot does not contain the changes that watches report, and no read is answered while it loads. A follower therefore
 * skips its log only until it has first caught up after its start, and only if it serves no watch.
 */
export class SnapshotShortcut {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotOffer],
    handle: (from, _kind, ...frame) => this.handle(from, decodeSnapshotOffer(...frame)),
  };
  readonly #deps: SnapshotShortcutDeps;
  #offerDueMs = -Infinity;
  /** An entry that was the last one at `sinceMs`. It is replaced once it is committed. */
  #awaited = { index: 0, sinceMs: 0 };
  #attempt: Attempt | null = null;
  #bytesPerMs = BYTES_PER_MS;
  /** Attempts that have failed since this node last had no backlog. */
  #failures = 0;
  #retryMs = 0;
  /** The node has caught up after its start once it has applied this entry. `Infinity` until it knows a leader's log. */
  #startupIndex: Index = Infinity;

  constructor(deps: SnapshotShortcutDeps) {
    this.#deps = deps;
    deps.holds.register({
      name: 'snapshot shortcut',
      why: () =>
        "this node is fetching the leader's snapshot, which is faster than applying the log; the hold ends when the transfer does",
      applyLimit: () => (this.#attempt === null ? Infinity : 0),
    });
  }

  /** Called for each append. The first one shows how far the cluster has advanced without this node. */
  noteAppend({ commit, last }: Pick<Append, 'commit' | 'last'>): void {
    // A new leader may not know yet how much of its log is committed.
    if (this.#startupIndex === Infinity) this.#startupIndex = Math.max(commit, last);
  }

  /** Whether to drop `message`. Entries that the snapshot covers would compete with it, unless commits depend on this node. */
  refuses(message: Message): boolean {
    if (this.#attempt === null || message.kind !== 'append') return false;
    const { core, options } = this.#deps;
    const { index, offeredMs } = this.#attempt;
    const isCovered = message.term === core.term && message.last > core.lastIndex && message.last <= index;
    return isCovered && options.runtime.now() - offeredMs <= OFFER_BEATS * options.heartbeatMs;
  }

  handle(from: NodeId, offer: SnapshotOffer): void {
    const { core, options, transfers } = this.#deps;
    if (offer.isAccepted) {
      if (this.#isReadyFor(from) && this.#offerFor(from) !== null) transfers.send(from);
    } else if (from !== core.leader) return;
    else if (this.#attempt === null) this.#consider(from, offer);
    else this.#attempt.offeredMs = options.runtime.now();
  }

  nextVisitMs(): number {
    return this.#attempt !== null || this.#deps.peerBacklogs.all.size > 0 ? 0 : Infinity;
  }

  turn(nowMs: number): void {
    const { backlog, core, options, peerBacklogs, transfers, transport } = this.#deps;
    if (this.#startupIndex === Infinity && core.role === 'leader') this.#startupIndex = core.lastIndex;
    if (this.#attempt !== null) this.#follow(this.#attempt, nowMs);
    else if (this.#failures > 0 && backlog.entries === 0) {
      this.#failures = 0;
      this.#bytesPerMs = BYTES_PER_MS;
    }
    if (peerBacklogs.all.size === 0 || nowMs < this.#offerDueMs) return;
    this.#offerDueMs = nowMs + options.heartbeatMs / 2;
    // A voter can be connected and yet store nothing, so only the commits show whether the other voters suffice.
    if (core.role !== 'leader' || core.commitIndex >= Math.min(this.#awaited.index, core.lastIndex))
      this.#awaited = { index: core.lastIndex, sinceMs: nowMs };
    else if (nowMs - this.#awaited.sinceMs > OFFER_BEATS * options.heartbeatMs) return;
    for (const [peer, backlogMs] of peerBacklogs.all) {
      // A follower may abandon an offered transfer, so one that replaces compacted entries is never offered.
      const isRunning = transfers.totalBytesOf(peer) > 0 && core.progressOf(peer)?.state !== 'snapshot';
      const isDue = isRunning || (backlogMs >= BEHIND_MS && this.#isReadyFor(peer));
      const offer = isDue ? this.#offerFor(peer) : null;
      if (offer !== null) transport.send(peer, Lane.control, [encodeSnapshotOffer(offer)]);
    }
  }

  nextTurnMs(nowMs: number): number {
    return this.#attempt === null ? Infinity : nowMs + this.#deps.options.heartbeatMs;
  }

  /** Whether no repair and no dispute is under way. Either may need this node's state, or the states that its log produces. */
  get #isUndisturbed(): boolean {
    const { answerRecorder, answers, core, holds, state } = this.#deps;
    if (holds.isOutOfService || core.quarantined || answers.isInDoubt) return false;
    if (answerRecorder?.isChecking === true || holds.repair.hasGaps || !state.pager.bad.isEmpty) return false;
    return !core.config.members.some(({ id }) => holds.isPeerBlocked(id));
  }

  get #maySkipLog(): boolean {
    const { applier, state } = this.#deps;
    return applier.applied < this.#startupIndex && !state.topics.hasServedWatch && this.#isUndisturbed;
  }

  /** How long this node last took to load a snapshot. */
  get #loadedMs(): number {
    return this.#deps.receiver.installMs || this.#deps.opened.restoredMs;
  }

  #isReadyFor(peer: NodeId): boolean {
    const { core, transfers } = this.#deps;
    return core.progressOf(peer)?.state === 'replicate' && transfers.isFreeFor(peer);
  }

  #offerFor(peer: NodeId): SnapshotOffer | null {
    const { core, holds, log, options, registry, snapshots } = this.#deps;
    const { latest } = log.snapshots;
    if (latest === null || options.catchUpBy === 'log' || core.role !== 'leader') return null;
    if (!this.#canWriteWithout(peer)) return null;
    if (!this.#isUndisturbed || holds.stopsSending('repair') || holds.stopsSending('catch-up')) return null;
    // During an upgrade, the peer's code may be able to apply the log and yet not to read this node's snapshot.
    if (!options.features.every((feature) => registry.supports(peer, feature))) return null;
    // A node that has never loaded a snapshot of this size knows only how long it takes to produce one.
    const loadMs = Math.round(Math.max(this.#loadedMs, snapshots.encodingMs));
    return { index: latest.meta.index, bytes: streamBytesOf(latest), loadMs, isAccepted: false };
  }

  /** A node stores no entries while it loads a snapshot, and how long that takes is not known the first time. */
  #canWriteWithout(peer: NodeId): boolean {
    const { core, liveness, options } = this.#deps;
    const stores = (id: NodeId): boolean => liveness.canVote(id) && this.#isReadyFor(id);
    return canWrite(core.config, (id) => id === options.id || (id !== peer && stores(id)));
  }

  #consider(from: NodeId, offer: SnapshotOffer): void {
    const { backlog, memory, options, receiver, space, transport, wake } = this.#deps;
    const nowMs = options.runtime.now();
    if (receiver.arrival !== null) return;
    if (nowMs < this.#retryMs || !this.#maySkipLog || memory.full) return;
    if (space.known && offer.bytes + 2 * space.markBytes > space.freeBytes) return;
    const logMs = backlog.msThrough(offer.index);
    const loadMs = Math.max(offer.loadMs, this.#loadedMs);
    const snapshotMs = loadMs + offer.bytes / this.#bytesPerMs;
    if (backlog.observedMs < Math.max(MIN_LOG_TRIAL_MS, LOG_TRIAL_SHARE * snapshotMs)) return;
    if (logMs < Math.max(BEHIND_MS, snapshotMs)) return;
    if (!transport.send(from, Lane.control, [encodeSnapshotOffer({ ...offer, isAccepted: true })])) return;
    const { index } = offer;
    this.#attempt = {
      index,
      loadMs,
      bytesPerMs: 0,
      beganMs: Infinity,
      offset: 0,
      progressMs: nowMs,
      offeredMs: nowMs,
    };
    receiver.shortcutIndex = index;
    options.logger.info(
      { index, logMs, snapshotMs: Math.round(snapshotMs) },
      "this node asks for the leader's snapshot, which is faster than applying the log",
    );
    wake();
  }

  #follow(attempt: Attempt, nowMs: number): void {
    const { applier, core, options, receiver } = this.#deps;
    const { arrival } = receiver;
    if (applier.applied >= attempt.index) this.#end();
    else if (core.installing) return;
    else if (core.role === 'leader' || !this.#maySkipLog) this.#giveUp(nowMs);
    else if (arrival === null) {
      const isLost = attempt.beganMs < Infinity || nowMs - attempt.progressMs > options.electionTimeoutMs;
      if (isLost) this.#giveUp(nowMs);
    } else {
      attempt.beganMs = Math.min(attempt.beganMs, nowMs);
      if (arrival.offset !== attempt.offset) attempt.progressMs = nowMs;
      attempt.offset = arrival.offset;
      if (arrival.offset === arrival.totalBytes) return;
      if (nowMs - attempt.progressMs > PATIENCE * options.electionTimeoutMs) this.#giveUp(nowMs);
      else if (arrival.offset > 0) this.#compare(attempt, arrival.totalBytes, nowMs);
    }
  }

  /** Compares what is left of the two ways, by their measured speeds. */
  #compare(attempt: Attempt, totalBytes: number, nowMs: number): void {
    const { backlog } = this.#deps;
    const { beganMs, index, loadMs, offset } = attempt;
    const tookMs = nowMs - beganMs;
    if (tookMs < MIN_TRANSFER_TRIAL_MS) return;
    attempt.bytesPerMs = Math.max(attempt.bytesPerMs, offset / tookMs);
    const leftMs = loadMs + (totalBytes - offset) / attempt.bytesPerMs;
    // If the transfer is slower than expected, the log's trial was too short. A log that may be faster gets the rest of it,
    // but only once, because each new transfer starts at its first byte.
    const isCold =
      this.#failures === 0 &&
      backlog.observedMs < LOG_TRIAL_SHARE * (loadMs + totalBytes / attempt.bytesPerMs);
    const logMs = backlog.msThrough(index) / (isCold ? COLD_FACTOR : 1);
    if (leftMs <= logMs || tookMs < TRANSFER_TRIAL_SHARE * logMs) return;
    this.#bytesPerMs = attempt.bytesPerMs;
    this.#giveUp(nowMs);
  }

  #giveUp(nowMs: number): void {
    const { options } = this.#deps;
    this.#retryMs = nowMs + Math.min(2 ** this.#failures++, MAX_PAUSE) * options.electionTimeoutMs;
    options.logger.info({}, "this node no longer waits for the leader's snapshot, and applies the log");
    this.#end();
  }

  #end(): void {
    this.#attempt = null;
    const { receiver, wake } = this.#deps;
    receiver.shortcutIndex = Infinity;
    receiver.abandon();
    wake();
  }
}
