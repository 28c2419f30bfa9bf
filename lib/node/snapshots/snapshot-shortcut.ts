import { Lane, PeerKind } from '../../../protocol/constants.ts';
import {
  decodeSnapshotOffer,
  encodeSnapshotOffer,
  type SnapshotOffer,
} from '../../../protocol/peer/peer-backlog.ts';
import { canWrite } from '../../core/quorum.ts';
import type { Message, NodeId } from '../../core/types.ts';
import { streamBytesOf } from '../../log/snapshots/snapshot-file.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { PeerFrames } from '../hooks.ts';
import { type ApplyBacklog, BEHIND_MS } from '../loop/apply-backlog.ts';
import type { PeerBacklogs } from '../health/peer-backlogs.ts';
import type { SnapshotReceiver } from './snapshot-receiver.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';

/** The assumed speed of a transfer. It is optimistic, because only a transfer that has begun can correct it. */
const BYTES_PER_MS = (400 << 20) / 1000;
/** Each way is measured for this share of the time that the other would take. That bounds the cost of measuring. */
const TRIAL_SHARE = 1 / 10;
/**
 * The log is applied for up to this share of the time that the transfer has taken, because with cold caches the first
 * entries take ten times as long as later ones. A share of the expected time would not do: applying slows the transfer
 * down, which raises that estimate, so the transfer would never be measured at its full speed.
 */
const LOG_SHARE = 1 / 4;
/** A shorter trial of the log would mostly measure V8's compiler, and of a transfer the start of its threads. */
const MIN_LOG_TRIAL_MS = 100;
const MIN_TRANSFER_TRIAL_MS = 500;
/** In election timeouts: how long a transfer may make no progress, and the longest pause after a failed one. */
const PATIENCE = 3;
const MAX_PAUSE = 64;

export interface SnapshotShortcutDeps extends Pick<
  CommonDeps,
  | 'connected'
  | 'core'
  | 'holds'
  | 'liveness'
  | 'log'
  | 'options'
  | 'registry'
  | 'state'
  | 'transport'
  | 'wake'
> {
  readonly backlog: Pick<ApplyBacklog, 'entries' | 'msThrough' | 'observedMs'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'all'>;
  readonly receiver: Pick<SnapshotReceiver, 'abandon' | 'arrival' | 'installMs' | 'shortcutIndex'>;
  readonly transfers: Pick<SnapshotTransfers, 'isFreeFor' | 'send'>;
  readonly applier: { readonly applied: number };
  readonly snapshots: { readonly encodingMs: number };
  readonly opened: { readonly restoredMs: number };
  readonly space: { readonly known: boolean; readonly freeBytes: number; readonly markBytes: number };
  readonly memory: { readonly full: boolean };
  readonly answers: { readonly isInDoubt: boolean };
  readonly answerRecorder: { readonly isChecking: boolean } | null;
  readonly pageRepair: { readonly hasGaps: boolean };
}

/** An offer that this node has accepted. */
interface Attempt {
  readonly index: number;
  readonly loadMs: number;
  /** Whether the node applies no entries, which is so except while the log has a turn. */
  isHolding: boolean;
  /** The best average speed so far. Applying entries slows the transfer down, which must not count against it. */
  bytesPerMs: number;
  /** When the transfer began; `Infinity` until then. */
  beganMs: number;
  offset: number;
  progressMs: number;
}

/**
 * Lets a follower install the leader's snapshot instead of applying the log, if that is faster. The leader offers its
 * snapshot to followers that are behind. The follower decides, because only it knows its speed. It measures both ways, and
 * continues with the faster one only. A wrong estimate therefore costs only time.
 */
export class SnapshotShortcut {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotOffer],
    handle: (from, _kind, ...frame) => this.handle(from, decodeSnapshotOffer(...frame)),
  };
  readonly #deps: SnapshotShortcutDeps;
  #offerDueMs = 0;
  #attempt: Attempt | null = null;
  #bytesPerMs = BYTES_PER_MS;
  /** Attempts that have failed since this node last had no backlog. */
  #failures = 0;
  #retryMs = 0;

  constructor(deps: SnapshotShortcutDeps) {
    this.#deps = deps;
    deps.holds.register({
      name: 'snapshot shortcut',
      why: () =>
        "this node is fetching the leader's snapshot, which is faster than applying the log; the hold ends when the transfer does",
      applyLimit: () => (this.#attempt?.isHolding === true ? 0 : Infinity),
    });
  }

  /** Whether to drop `message`. Entries that the snapshot covers would compete with it, unless commits depend on this node. */
  refuses(message: Message): boolean {
    if (this.#attempt?.isHolding !== true || message.kind !== 'append') return false;
    const { connected, core } = this.#deps;
    const isCovered = message.term === core.term && message.last > core.lastIndex;
    return (
      isCovered && message.last <= this.#attempt.index && canWrite(core.config, (id) => connected.has(id))
    );
  }

  handle(from: NodeId, offer: SnapshotOffer): void {
    if (!offer.isAccepted) this.#consider(from, offer);
    else if (this.#offerFor(from) !== null) this.#deps.transfers.send(from);
  }

  turn(nowMs: number): void {
    const { backlog, options, peerBacklogs, transport } = this.#deps;
    if (this.#attempt !== null) this.#follow(this.#attempt, nowMs);
    else if (this.#failures > 0 && backlog.entries === 0) {
      this.#failures = 0;
      this.#bytesPerMs = BYTES_PER_MS;
    }
    if (peerBacklogs.all.size === 0 || nowMs < this.#offerDueMs) return;
    this.#offerDueMs = nowMs + options.heartbeatMs / 2;
    for (const [peer, backlogMs] of peerBacklogs.all) {
      const offer = backlogMs < BEHIND_MS ? null : this.#offerFor(peer);
      if (offer !== null) transport.send(peer, Lane.control, [encodeSnapshotOffer(offer)]);
    }
  }

  nextTurnMs(nowMs: number): number {
    return this.#attempt === null ? Infinity : nowMs + this.#deps.options.heartbeatMs;
  }

  /** Whether no repair and no dispute is under way. Those may need this node's state, or its way through the log. */
  get #isUndisturbed(): boolean {
    const { answerRecorder, answers, core, holds, pageRepair, state } = this.#deps;
    if (holds.isOutOfService || core.quarantined || answers.isInDoubt) return false;
    if (answerRecorder?.isChecking === true || pageRepair.hasGaps || !state.pager.bad.isEmpty) return false;
    return !core.config.members.some(({ id }) => holds.isPeerBlocked(id));
  }

  /** How long this node last took to load a snapshot. */
  get #loadedMs(): number {
    return this.#deps.receiver.installMs || this.#deps.opened.restoredMs;
  }

  #offerFor(peer: NodeId): SnapshotOffer | null {
    const { core, holds, log, options, registry, snapshots, transfers } = this.#deps;
    const { latest } = log.snapshots;
    if (latest === null || options.catchUpBy === 'log' || core.role !== 'leader') return null;
    if (core.progressOf(peer)?.state !== 'replicate' || !transfers.isFreeFor(peer)) return null;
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
    const { core, liveness, options, transfers } = this.#deps;
    const stores = (id: NodeId): boolean =>
      liveness.canVote(id) && core.progressOf(id)?.state === 'replicate' && transfers.isFreeFor(id);
    return canWrite(core.config, (id) => id === options.id || (id !== peer && stores(id)));
  }

  #consider(from: NodeId, offer: SnapshotOffer): void {
    const { backlog, core, memory, options, receiver, space, transport, wake } = this.#deps;
    const nowMs = options.runtime.now();
    if (from !== core.leader || this.#attempt !== null || receiver.arrival !== null) return;
    if (nowMs < this.#retryMs || !this.#isUndisturbed || memory.full) return;
    if (space.known && offer.bytes + 2 * space.markBytes > space.freeBytes) return;
    const logMs = backlog.msThrough(offer.index);
    const loadMs = Math.max(offer.loadMs, this.#loadedMs);
    const snapshotMs = loadMs + offer.bytes / this.#bytesPerMs;
    if (backlog.observedMs < Math.max(MIN_LOG_TRIAL_MS, TRIAL_SHARE * snapshotMs)) return;
    if (logMs < Math.max(BEHIND_MS, snapshotMs)) return;
    if (!transport.send(from, Lane.control, [encodeSnapshotOffer({ ...offer, isAccepted: true })])) return;
    const { index } = offer;
    this.#attempt = {
      index,
      loadMs,
      isHolding: true,
      bytesPerMs: 0,
      beganMs: Infinity,
      offset: 0,
      progressMs: nowMs,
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
    else if (core.role === 'leader' || !this.#isUndisturbed) this.#giveUp(nowMs);
    else if (arrival === null) {
      const isLost = attempt.beganMs < Infinity || nowMs - attempt.progressMs > options.electionTimeoutMs;
      if (isLost) this.#giveUp(nowMs);
    } else {
      attempt.beganMs = Math.min(attempt.beganMs, nowMs);
      if (arrival.offset !== attempt.offset) attempt.progressMs = nowMs;
      attempt.offset = arrival.offset;
      if (arrival.offset === arrival.totalBytes) attempt.isHolding = true;
      else if (nowMs - attempt.progressMs > PATIENCE * options.electionTimeoutMs) this.#giveUp(nowMs);
      else if (arrival.offset > 0) this.#compare(attempt, arrival.totalBytes, nowMs);
    }
  }

  /** Compares what is left of the two ways, by their measured speeds. */
  #compare(attempt: Attempt, totalBytes: number, nowMs: number): void {
    const { backlog, wake } = this.#deps;
    const { beganMs, index, loadMs, offset } = attempt;
    const tookMs = nowMs - beganMs;
    if (tookMs < MIN_TRANSFER_TRIAL_MS) return;
    attempt.bytesPerMs = Math.max(attempt.bytesPerMs, offset / tookMs);
    const leftMs = loadMs + (totalBytes - offset) / attempt.bytesPerMs;
    const logMs = backlog.msThrough(index);
    if (leftMs > logMs && tookMs >= TRIAL_SHARE * logMs) {
      this.#bytesPerMs = attempt.bytesPerMs;
      this.#giveUp(nowMs);
      return;
    }
    const wasHolding = attempt.isHolding;
    // The log gets a turn whenever the time has doubled. Shorter turns would hide the cost of writing its pages.
    attempt.isHolding = backlog.observedMs >= LOG_SHARE * 2 ** Math.floor(Math.log2(tookMs));
    if (wasHolding && !attempt.isHolding) wake();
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
