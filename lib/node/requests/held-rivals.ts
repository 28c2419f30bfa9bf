import { copyOf, readU32 } from '../../../protocol/byte-writer.ts';
import { frameSession } from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { FOOTPRINT } from '../../machine/abilities.ts';
import { ask } from '../../machine/router.ts';
import { type Footprint, NO_FOOTPRINT } from '../../machine/write-holds.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Submit } from '../loop/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../loop/replies.ts';

/** A write waits this long at most, unless it meets a longer hold itself, or that was not enough for a transaction. */
const MAX_WAIT_MS = 2000;
/** Even then, one that may keep an entry from expiring waits only for this share of its TTL. */
const SHARE_OF_TTL = 1 / 3;
/** A hold may end this much later than it said when a write met it, because a slow transaction asks for it twice. */
const SLACK_MS = 250;
/** Beyond this, all writes go on, and the transaction has to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a held write, besides its bytes. */
const OVERHEAD_BYTES = 512;

interface HeldWrite {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Writes with the same sender keep their order. */
  readonly sender: unknown;
  readonly footprint: Footprint;
  /** Holds that began after it came do not concern it, or it could starve in its turn. */
  readonly newestHold: number;
  dueMs: number;
}

export type HeldRivalsDeps = Pick<CommonDeps, 'core' | 'loop' | 'replies' | 'machine' | 'state'>;

/**
 * Keeps writes out of the leader's log while a transaction that has lost several times has a hold on their keys. They
 * are delayed and not refused, so no client has to know of this, and those of one client stay in order. A client whose
 * write is about to time out sends a keep-alive, which ends the delay.
 */
export class HeldRivals {
  readonly #deps: HeldRivalsDeps;
  readonly #passOn: Submit;
  readonly #commandStart: (bytes: Uint8Array, at: number, next: number) => number;
  #writes: HeldWrite[] = [];
  #senders = new Set<unknown>();
  #bytes = 0;
  #version = 0;
  #dueMs = Infinity;

  constructor(
    deps: HeldRivalsDeps,
    passOn: Submit,
    commandStart: (bytes: Uint8Array, at: number, next: number) => number,
  ) {
    this.#deps = deps;
    this.#passOn = passOn;
    this.#commandStart = commandStart;
  }

  /** Whether writes must go through `sort`. */
  get isActive(): boolean {
    return this.#writes.length > 0 || (!this.#deps.state.holds.isEmpty && this.#deps.core.role === 'leader');
  }

  nextTurnMs(nowMs: number): number {
    if (this.#writes.length === 0) return Infinity;
    return Math.min(this.#dueMs, nowMs + Math.max(1, this.#deps.state.holds.nextEndMs - this.#clusterMs));
  }

  /** Holds those frames of a run that must wait, and passes on the others. */
  sort(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, state } = this.#deps;
    this.review();
    let from = start;
    for (let at = start, next: number; at < end && this.isActive; at = next) {
      next = at + 4 + readU32(bytes, at);
      if (bytes[at + 4] === Kind.keepAlive) this.#makeDue(frameSession(bytes, at));
      if (bytes[at + 4] === Kind.openSession || bytes[at + 4] === Kind.keepAlive) continue;
      // Each forwarded run has a sink of its own.
      const sender = frameSession(bytes, at) || (sink.forwarded === true ? 0 : sink);
      const footprint = this.#footprintOf(bytes, at, next);
      const newestHold = state.holds.newest;
      const blockedMs = this.#blockedMs(footprint, newestHold);
      if (blockedMs === 0 && !this.#mustFollow(sender, footprint)) continue;
      sink.answerTogether?.(bytes, start, end);
      if (at > from) this.#passOn(bytes, from, at, sink);
      from = next;
      const frame = copyOf(bytes, at, next);
      const dueMs = loop.now + Math.max(MAX_WAIT_MS, blockedMs + SLACK_MS, this.#insistedMs(footprint));
      this.#keep({ frame, recipient: recipientOf(sink), sender, footprint, newestHold, dueMs });
      this.#bytes += frame.length + OVERHEAD_BYTES;
    }
    if (end > from) this.#passOn(bytes, from, end, sink);
  }

  /** Passes on the writes that need not wait any more. Called in each turn. */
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
      if (mayWait && (blocked[at]! > 0 || this.#mustFollow(sender, footprint))) {
        this.#keep(write);
        continue;
      }
      this.#bytes -= frame.length + OVERHEAD_BYTES;
      if (sink === null) continue;
      if (core.role === 'leader') this.#passOn(frame, 0, frame.length, sink);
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
    if (write.footprint.isConditional !== true) this.#senders.add(write.sender);
  }

  /**
   * Returns the writes whose time is up, and those that must precede them. One that cannot outlast a hold that was renewed
   * goes now: later, it would spoil the attempt that is about to begin, and its successor the next.
   */
  #dueAmong(writes: readonly HeldWrite[], blocked: readonly number[]): Set<HeldWrite> {
    const due = new Set<HeldWrite>();
    const senders = new Set<unknown>();
    for (let at = writes.length - 1; at >= 0; at--) {
      const write = writes[at]!;
      const mustPrecede = write.footprint.isConditional !== true && senders.has(write.sender);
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

  /** Returns for how long a write may wait behind others of its sender. Going on takes those along, and spoils an attempt. */
  #insistedMs({ ttlMs = Infinity }: Footprint): number {
    const leftMs = this.#deps.state.holds.insistsUntilMs - this.#clusterMs;
    return Math.min(leftMs + SLACK_MS, SHARE_OF_TTL * ttlMs);
  }

  /** Whether an earlier write of the sender waits. Renewals overtake those, as does the commit for which the others wait. */
  #mustFollow(sender: unknown, { ticket = 0, isRenewal = false }: Footprint): boolean {
    return !isRenewal && this.#senders.has(sender) && !this.#deps.state.holds.has(ticket);
  }

  #footprintOf(bytes: Uint8Array, at: number, next: number): Footprint {
    const command = this.#commandStart(bytes, at, next);
    return (
      (command < 0 ? undefined : ask(this.#deps.machine, FOOTPRINT, bytes, command, next)) ?? NO_FOOTPRINT
    );
  }
}
