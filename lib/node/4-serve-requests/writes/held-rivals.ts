import { copyOf } from '../../../../protocol/byte-writer.ts';
import {
  frameDistance,
  frameFlags,
  frameKind,
  frameSession,
} from '../../../../protocol/client/client-codec.ts';
import { frameEnd, nonEmptyCommandStart } from '../../../../protocol/client/write-frame.ts';
import { INDEPENDENT, Kind, Status } from '../../../../protocol/constants.ts';
import { FOOTPRINT } from '../../../machine/abilities.ts';
import { ask } from '../../../machine/router.ts';
import { type Footprint, NO_FOOTPRINT } from '../../../machine/write-holds.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import type { Stage } from './stage.ts';

/**
 * The usual limit for delaying a write. It is extended if the write meets a longer hold, or if this limit was
 * too short for a transaction.
 */
const MAX_WAIT_MS = 2000;
/** A write that may keep an entry from expiring never waits for more than this share of the entry's TTL. */
const SHARE_OF_TTL = 1 / 3;
/** A hold may end this much later than it said when a write met it, because a slow transaction asks for it twice. */
const SLACK_MS = 250;
/** Beyond this size, all writes are released, and the transaction has to retry. */
const MAX_BYTES = 16 << 20;
/** Memory of a held write, besides its bytes. */
const OVERHEAD_BYTES = 512;

interface HeldWrite {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Writes with the same sender keep their order. */
  readonly sender: unknown;
  readonly footprint: Footprint;
  /** Whether the sender's later writes wait for this one. They may overtake an unordered commit with conditions. */
  readonly isBarrier: boolean;
  /** Newer holds do not delay this write. Otherwise a series of transactions could starve it. */
  readonly newestHold: number;
  dueMs: number;
}

export type HeldRivalsDeps = Pick<CommonDeps, 'core' | 'loop' | 'replies' | 'machine' | 'state'>;

/**
 * Keeps writes out of the leader's log while a transaction that has lost several conflicts has a hold on their keys. The writes
 * are delayed and not refused, so no client has to know of this.
 *
 * ```
 * T reads k, with a hold
 * A puts k                 waits: it would make T conflict again
 * A pushes to s            waits behind A's put, to keep A's order
 * A renews a lease         passes: it is unordered, and the lease would expire
 * B pushes to s            passes
 * T commits                the hold ends, and A's put and push follow
 * ```
 * If A's put is about to time out first, A sends a keep-alive. That releases A's writes, and T has to retry.
 */
export class HeldRivals implements Stage {
  readonly #deps: HeldRivalsDeps;
  readonly #next: Stage;
  #writes: HeldWrite[] = [];
  #senders = new Set<unknown>();
  #bytes = 0;
  #version = 0;
  #dueMs = Infinity;

  constructor(deps: HeldRivalsDeps, next: Stage) {
    this.#deps = deps;
    this.#next = next;
  }

  /** Whether any write may have to wait. */
  get isActive(): boolean {
    return this.#writes.length > 0 || (!this.#deps.state.holds.isEmpty && this.#deps.core.role === 'leader');
  }

  nextTurnMs(nowMs: number): number {
    if (this.#writes.length === 0) return Infinity;
    return Math.min(this.#dueMs, nowMs + Math.max(1, this.#deps.state.holds.nextEndMs - this.#clusterMs));
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    if (this.isActive) this.#sort(bytes, start, end, sink);
    else this.#next.submit(bytes, start, end, sink);
  }

  /** Holds those frames of a run that must wait, and passes on the others. */
  #sort(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, state } = this.#deps;
    this.review();
    let from = start;
    for (let at = start, next: number; at < end && this.isActive; at = next) {
      next = frameEnd(bytes, at);
      if (frameKind(bytes, at) === Kind.keepAlive) this.#makeDue(frameSession(bytes, at));
      if (frameKind(bytes, at) === Kind.openSession || frameKind(bytes, at) === Kind.keepAlive) continue;
      // Each forwarded run has a sink of its own.
      const sender = frameSession(bytes, at) || (sink.forwarded === true ? 0 : sink);
      const footprint = this.#footprintOf(bytes, at, next);
      const newestHold = state.holds.newest;
      const blockedMs = this.#blockedMs(footprint, newestHold);
      if (blockedMs === 0 && !this.#mustFollow(sender, footprint, bytes, at)) continue;
      sink.answerTogether?.(bytes, start, end);
      if (at > from) this.#next.submit(bytes, from, at, sink);
      from = next;
      const frame = copyOf(bytes, at, next);
      const dueMs = loop.now + this.#maxWaitMs(footprint, blockedMs);
      const isBarrier = footprint.isConditional !== true || frameDistance(bytes, at) !== 0;
      this.#keep({ frame, recipient: recipientOf(sink), sender, footprint, isBarrier, newestHold, dueMs });
      this.#bytes += frame.length + OVERHEAD_BYTES;
    }
    if (end > from) this.#next.submit(bytes, from, end, sink);
  }

  /** Passes on the writes that need not wait any more. */
  review(): void {
    const { core, loop, replies, state } = this.#deps;
    if (!this.isActive) return;
    state.holds.expire(this.#clusterMs);
    const isOver = core.role !== 'leader' || loop.stopped || this.#bytes > MAX_BYTES;
    const isDue = this.#dueMs <= loop.now;
    if (this.#writes.length === 0 || (!isOver && !isDue && state.holds.version === this.#version)) return;
    this.#version = state.holds.version;
    const writes = this.#writes;
    this.#writes = [];
    this.#senders = new Set();
    this.#dueMs = Infinity;
    const blocked = writes.map(({ footprint, newestHold }) => this.#blockedMs(footprint, newestHold));
    const due = this.#dueAmong(writes, blocked);
    for (const [at, write] of writes.entries()) {
      const { frame, recipient, sender, footprint } = write;
      const { sink } = recipient;
      const mayWait = sink !== null && !isOver && !due.has(write);
      if (mayWait && (blocked[at]! > 0 || this.#mustFollow(sender, footprint, frame, 0))) {
        this.#keep(write);
        continue;
      }
      this.#bytes -= frame.length + OVERHEAD_BYTES;
      if (sink === null) continue;
      if (core.role === 'leader') this.#next.submit(frame, 0, frame.length, sink);
      else
        replies.refuseRun(frame, 0, frame.length, sink, Status.noLeader, 'this node is no longer the leader');
      loop.wake();
    }
  }

  get #clusterMs(): number {
    const { clock, timeMs } = this.#deps.state;
    return Math.max(clock?.read() ?? 0, timeMs);
  }

  #makeDue(session: number): void {
    for (const write of this.#writes)
      if (write.sender === session) this.#dueMs = write.dueMs = this.#deps.loop.now;
  }

  #keep(write: HeldWrite): void {
    this.#writes.push(write);
    this.#dueMs = Math.min(this.#dueMs, write.dueMs);
    if (write.isBarrier) this.#senders.add(write.sender);
  }

  /**
   * Returns the writes whose time is up, and those that must precede them. A write that would become due before a renewed
   * hold ends is released now. Released later, it would make the transaction's next attempt conflict.
   */
  #dueAmong(writes: readonly HeldWrite[], blocked: readonly number[]): Set<HeldWrite> {
    const due = new Set<HeldWrite>();
    const senders = new Set<unknown>();
    for (let at = writes.length - 1; at >= 0; at--) {
      const write = writes[at]!;
      const mustPrecede = write.isBarrier && senders.has(write.sender);
      if (!mustPrecede && this.#deps.loop.now + blocked[at]! < write.dueMs) continue;
      due.add(write);
      senders.add(write.sender);
    }
    return due;
  }

  /** Returns for how long holds keep a write out; 0 if none does. */
  #blockedMs(footprint: Footprint, newestHold: number): number {
    const untilMs = this.#deps.state.holds.blockedUntilMs(footprint, newestHold);
    return untilMs === 0 ? 0 : Math.max(1, untilMs - this.#clusterMs);
  }

  /** The renewal of a kept entry that a transaction has read must not wait until that entry has expired. */
  #maxWaitMs(footprint: Footprint, blockedMs: number): number {
    const waitMs = Math.max(MAX_WAIT_MS, blockedMs + SLACK_MS, this.#contestedWaitMs(footprint));
    return footprint.isRenewal === true
      ? Math.min(waitMs, SHARE_OF_TTL * (footprint.ttlMs ?? Infinity))
      : waitMs;
  }

  /**
   * Returns how long a write may wait behind its sender's earlier writes. Releasing it also releases those
   * writes, which makes the transaction conflict.
   */
  #contestedWaitMs({ ttlMs = Infinity }: Footprint): number {
    const leftMs = this.#deps.state.holds.contestedUntilMs - this.#clusterMs;
    return Math.min(leftMs + SLACK_MS, SHARE_OF_TTL * ttlMs);
  }

  /**
   * Whether the frame at `at` has to wait behind an earlier write of its sender. An ordered command always does, because its
   * session would refuse it otherwise. So do most unordered ones, because nothing else keeps their order.
   */
  #mustFollow(sender: unknown, footprint: Footprint, bytes: Uint8Array, at: number): boolean {
    if (!this.#senders.has(sender)) return false;
    if (frameDistance(bytes, at) !== 0) return true;
    const { ticket = 0, isRenewal = false } = footprint;
    return frameFlags(bytes, at) !== INDEPENDENT && !isRenewal && !this.#deps.state.holds.has(ticket);
  }

  #footprintOf(bytes: Uint8Array, at: number, next: number): Footprint {
    const command = nonEmptyCommandStart(bytes, at, next);
    return (
      (command < 0 ? undefined : ask(this.#deps.machine, FOOTPRINT, bytes, command, next)) ?? NO_FOOTPRINT
    );
  }
}
