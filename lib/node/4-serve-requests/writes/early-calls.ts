import { frameEnd, nonEmptyCommandStart } from '../../../../protocol/client/write-frame.ts';
import { RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { CHANGES_OF } from '../../../machine/abilities.ts';
import { route } from '../../../machine/router.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Batch } from '../../2-batch-writes/batcher.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import type { Waiters } from '../reads/waiters.ts';
import type { Admission } from './admission.ts';
import { ANY_CAUSE, Cause, type Causes } from '../../0-base/loop/cause.ts';

/** A larger batch means a busy cluster, whose commands should neither be read twice nor wait for a worker. */
const MAX_COMMANDS = 32;
/** A longer transaction is not searched for pushes. */
const MAX_SEARCHED_BYTES = 16 << 10;
/** A batch waits for as long as the last commit took, within these bounds. After that, a second commit is as fast. */
const MIN_WAIT_MS = 1;
const MAX_WAIT_MS = 5;
/** After waits in which no take arrived, up to this many batches are proposed without waiting. */
const MAX_SKIPPED = 255;

export interface EarlyCallsDeps extends Pick<CommonDeps, 'core' | 'state'> {
  readonly pipeline: Pick<Pipeline, 'batcher' | 'holdUntilMs' | 'lastCommitMs'>;
  readonly waiters: Pick<Waiters, 'count' | 'callEarly' | 'has'>;
  readonly admission: Pick<Admission, 'deferred'>;
}

/**
 * Lets a waiting worker get its job from the entry that adds it. The leader calls the worker as soon as the push arrives,
 * and holds the batch back for a moment, so that the take joins it. That saves one of two commits.
 *
 * The worker sends the take itself, like any other. Only shortly after its last job may it have done so in advance, see
 * `DeferredWrites`. If the leader held takes indefinitely, as a broker holds the credit of its consumers, a frozen worker would
 * get a job, and keep it for a whole lease.
 */
export class EarlyCalls {
  readonly #deps: EarlyCallsDeps;
  /** The open batch, and how much of its body has been read. */
  #batch: Batch['runs'] | null = null;
  #readBytes = 0;
  /** The topics of the clients that were called for this batch, and whose commands are not in it yet. */
  readonly #awaited: number[] = [];
  #hasCome = false;
  /** How many more batches skip the wait, and how many will skip it if the next wait brings no take. */
  #skipped = 0;
  #backoff = 0;

  constructor(deps: EarlyCallsDeps) {
    this.#deps = deps;
  }

  get wakesOn(): Causes {
    return this.#deps.waiters.count > 0 || this.#batch !== null ? ANY_CAUSE : Cause.wait;
  }

  /** Called before a leader proposes. */
  turn(nowMs: number): void {
    const { pipeline, waiters } = this.#deps;
    if ((waiters.count === 0 && this.#batch === null) || this.#deps.core.role !== 'leader') return;
    const { open } = pipeline.batcher;
    if (open?.runs !== this.#batch) this.#begin(open);
    if (open === null) return;
    if (pipeline.batcher.queuedCommands > MAX_COMMANDS) this.#awaited.length = 0;
    else this.#read(open, nowMs);
    if (this.#awaited.length > 0) this.#addHeldTakes(nowMs);
    if (this.#awaited.length === 0) pipeline.holdUntilMs = 0;
  }

  /** A worker that was called may have sent its take in advance. Then the batch need not wait for it. */
  #addHeldTakes(nowMs: number): void {
    const { admission, pipeline } = this.#deps;
    admission.deferred.turn(nowMs);
    const { open } = pipeline.batcher;
    if (open?.runs !== this.#batch || open.bodyBytes === this.#readBytes) return;
    // Such a take does not show that a worker can answer a call in time.
    const hasCome = this.#hasCome;
    this.#read(open, nowMs);
    this.#hasCome = hasCome;
  }

  #begin(batch: Batch | null): void {
    const { pipeline } = this.#deps;
    // Workers that are far away, or busy, would otherwise delay each push, and gain nothing.
    if (this.#hasCome) this.#backoff = 0;
    else if (pipeline.holdUntilMs > 0) {
      this.#skipped = this.#backoff;
      this.#backoff = Math.min(2 * this.#backoff + 1, MAX_SKIPPED);
    }
    this.#batch = batch?.runs ?? null;
    this.#readBytes = this.#awaited.length = pipeline.holdUntilMs = 0;
    this.#hasCome = false;
  }

  /** Reads the commands that have joined the batch, and notifies a waiting client of each new item that none of them takes. */
  #read({ slab: { bytes }, offset, bodyBytes }: Batch, nowMs: number): void {
    const { pipeline, state, waiters } = this.#deps;
    const body = offset + RECORD_HEADER_BYTES;
    const supplied = new Map<number, number>();
    // A transaction is not held back for a worker: the longer it takes, the likelier is a conflict.
    let hasPush = false;
    for (let at = body + this.#readBytes, next: number; at < body + bodyBytes; at = next) {
      next = frameEnd(bytes, at);
      const start = nonEmptyCommandStart(bytes, at, next);
      const topic = start < 0 ? null : state.topicOf(bytes, start, next);
      if (topic === null && start >= 0) this.#readSteps(bytes, start, next, supplied);
      if (topic === null || !waiters.has(topic)) continue;
      const command = bytes.subarray(start, next);
      if (state.stock(command) === null) {
        const count = state.supplies(command);
        supplied.set(topic, (supplied.get(topic) ?? 0) + count);
        hasPush ||= count > 0;
      } else if (!this.#arrives(topic)) supplied.delete(topic);
    }
    this.#readBytes = bodyBytes;
    const wasWaiting = this.#awaited.length > 0 || this.#hasCome;
    for (const [topic, count] of supplied)
      for (let called = waiters.callEarly(topic, Math.min(count, MAX_COMMANDS), nowMs); called > 0; called--)
        this.#awaited.push(topic);
    if (wasWaiting || !hasPush || this.#awaited.length === 0) return;
    if (this.#skipped > 0) this.#skipped--;
    else pipeline.holdUntilMs = nowMs + Math.min(Math.max(pipeline.lastCommitMs, MIN_WAIT_MS), MAX_WAIT_MS);
  }

  /** Adds what the steps of a transaction supply. */
  #readSteps(bytes: Uint8Array, start: number, end: number, supplied: Map<number, number>): void {
    const { state, waiters } = this.#deps;
    const to = end - start > MAX_SEARCHED_BYTES ? null : route(state.machine, CHANGES_OF, bytes, start, end);
    if (to === null) return;
    // With the namespace of its transaction in front, a step is a command like any other.
    const namespace = bytes.subarray(start, to.start);
    const bounds = to.machine[CHANGES_OF](bytes, to.start, end);
    for (let i = 0; i < bounds.length; i += 2) {
      const own = bytes.subarray(bounds[i], bounds[i + 1]);
      const step = namespace.length === 0 ? own : Buffer.concat([namespace, own]);
      const topic = state.topicOf(step, 0, step.length);
      if (topic !== null && waiters.has(topic))
        supplied.set(topic, (supplied.get(topic) ?? 0) + state.supplies(step));
    }
  }

  /** Returns whether a take was awaited. */
  #arrives(topic: number): boolean {
    const place = this.#awaited.indexOf(topic);
    if (place < 0) return false;
    this.#awaited.splice(place, 1);
    return (this.#hasCome = true);
  }
}
