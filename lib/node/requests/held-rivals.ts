import { copyOf, readU32 } from '../../../protocol/byte-writer.ts';
import { frameSession } from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { FOOTPRINT } from '../../machine/abilities.ts';
import { ask } from '../../machine/router.ts';
import type { Footprint } from '../../machine/write-holds.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Submit } from '../loop/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../loop/replies.ts';

/** No write waits longer, whatever the holds say, so that its call does not time out. */
const MAX_WAIT_MS = 2000;
/** Beyond this, all writes go on, and the transaction has to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a held write, besides its bytes. */
const OVERHEAD_BYTES = 512;
const NO_FOOTPRINT: Footprint = { spans: [] };

interface HeldWrite {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Writes with the same sender keep their order. */
  readonly sender: unknown;
  readonly footprint: Footprint;
  /** Holds that began after it came do not concern it, or it could starve in its turn. */
  readonly newestHold: number;
  readonly dueMs: number;
}

export type HeldRivalsDeps = Pick<CommonDeps, 'core' | 'loop' | 'replies' | 'machine' | 'state'>;

/**
 * Keeps writes out of the leader's log while a transaction that has lost several times has a hold on their keys. They
 * are delayed and not refused, so no client has to know of this, and those of one client stay in order.
 */
export class HeldRivals {
  readonly #deps: HeldRivalsDeps;
  readonly #passOn: Submit;
  readonly #commandStart: (bytes: Uint8Array, at: number, next: number) => number;
  #writes: HeldWrite[] = [];
  #senders = new Set<unknown>();
  #bytes = 0;
  #version = 0;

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
    return Math.min(
      this.#writes[0]!.dueMs,
      nowMs + Math.max(1, this.#deps.state.holds.nextEndMs - this.#clusterMs),
    );
  }

  /** Holds those frames of a run that must wait, and passes on the others. */
  sort(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, state } = this.#deps;
    this.review();
    let from = start;
    for (let at = start, next: number; at < end && this.isActive; at = next) {
      next = at + 4 + readU32(bytes, at);
      if (bytes[at + 4] === Kind.openSession || bytes[at + 4] === Kind.keepAlive) continue;
      // Each forwarded run has a sink of its own.
      const sender = frameSession(bytes, at) || (sink.forwarded === true ? 0 : sink);
      const footprint = this.#footprintOf(bytes, at, next);
      const newestHold = state.holds.newest;
      if (!this.#mustWait({ sender, footprint, newestHold }, this.#senders)) continue;
      sink.answerTogether?.(bytes, start, end);
      if (at > from) this.#passOn(bytes, from, at, sink);
      from = next;
      const frame = copyOf(bytes, at, next);
      this.#writes.push({
        frame,
        recipient: recipientOf(sink),
        sender,
        footprint,
        newestHold,
        dueMs: loop.now + MAX_WAIT_MS,
      });
      this.#senders.add(sender);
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
    const isDue = (this.#writes[0]?.dueMs ?? Infinity) <= loop.now;
    if (this.#writes.length === 0 || (!isOver && !isDue && state.holds.version === this.#version)) return;
    this.#version = state.holds.version;
    const writes = this.#writes;
    this.#writes = [];
    this.#senders = new Set();
    for (const write of writes) {
      const { frame, recipient, sender, dueMs } = write;
      const { sink } = recipient;
      if (sink !== null && !isOver && dueMs > loop.now && this.#mustWait(write, this.#senders)) {
        this.#writes.push(write);
        this.#senders.add(sender);
        continue;
      }
      this.#bytes -= frame.length + OVERHEAD_BYTES;
      if (sink === null) continue;
      if (core.role === 'leader') this.#passOn(frame, 0, frame.length, sink);
      else replies.refuseRun(frame, 0, frame.length, sink, Status.noLeader, 'this node no longer leads');
      loop.wake();
    }
  }

  get #clusterMs(): number {
    const { clock, timeMs } = this.#deps.state;
    return Math.max(clock?.read() ?? 0, timeMs);
  }

  #mustWait(
    write: Pick<HeldWrite, 'sender' | 'footprint' | 'newestHold'>,
    waiting: ReadonlySet<unknown>,
  ): boolean {
    const { holds } = this.#deps.state;
    const { sender, footprint, newestHold } = write;
    // The commit for which the others wait overtakes those of its own client, too.
    return (waiting.has(sender) && !holds.has(footprint.ticket ?? 0)) || holds.blocks(footprint, newestHold);
  }

  #footprintOf(bytes: Uint8Array, at: number, next: number): Footprint {
    const command = this.#commandStart(bytes, at, next);
    return (
      (command < 0 ? undefined : ask(this.#deps.machine, FOOTPRINT, bytes, command, next)) ?? NO_FOOTPRINT
    );
  }
}
