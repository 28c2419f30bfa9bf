import { createHash } from 'node:crypto';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { canWrite } from '../../../core/quorum.ts';
import { encodeReceipt } from '../../../machine/sessions/receipt.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { BaselineGate } from '../../4-serve-requests/members/baseline-gate.ts';
import { mustLead } from '../../4-serve-requests/members/config-change.ts';
import type { Admission } from '../../4-serve-requests/writes/admission.ts';

export interface AdminReceiptsDeps extends Pick<
  CommonDeps,
  'core' | 'loop' | 'state' | 'liveness' | 'logger' | 'runtime' | 'electionTimeoutMs'
> {
  readonly admission: Pick<Admission, 'submit'>;
  readonly baseline: Pick<BaselineGate, 'isClosed'>;
}

/** An admin request with an idempotency key. */
export interface KeyedRequest {
  readonly key: string;
  /** Equal for all attempts of the request, and for no other request. */
  readonly content: Uint8Array;
  /** See `AdminOp.awaitsKeys`. */
  readonly awaitsKeys: boolean;
  /** See `AdminOp.checkpoint`. */
  checkpoint(): unknown;
  /** Resolves to the body of the answer. `checkpoint` is that of an earlier attempt; undefined if there was none. */
  run(checkpoint: unknown): Promise<Uint8Array>;
}

/** What this node knows of a request that it has run itself. */
interface Attempt {
  readonly digest: Buffer;
  readonly checkpoint: unknown;
  /** Null after a failure. */
  answer: Promise<Uint8Array> | null;
}

const MAX_ATTEMPTS = 256;
/** Election timeouts for which a receipt is awaited, and for which it is awaited while too few voters answer. */
const RECEIPT_TIMEOUTS = 10;
const TIMEOUTS_WITHOUT_QUORUM = 2;

/**
 * Runs admin requests once for each idempotency key. Such a request is no single entry of the log, so the leader writes
 * two receipts among the keys of commands: one with a checkpoint before it begins, and one with the answer. A repeat
 * gets that answer. If the leader was lost in between, the operation tells from the checkpoint what is left to do.
 *
 * Receipts cannot be written while a member is older, the disks are full, or writes lack their copies. Admin requests
 * are the way out of those states, so they run all the same, and only this node remembers their keys.
 */
export class AdminReceipts {
  readonly #deps: AdminReceiptsDeps;
  /** By key, oldest first. */
  readonly #attempts = new Map<string, Attempt>();

  constructor(deps: AdminReceiptsDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves to the body of the request's first answer. A request that failed may run again.
   *
   * @throws CordwoodError `KEY_REUSED`, `NOT_LEADER`, `TIMEOUT`, or the error of the request
   */
  async runOnce(request: KeyedRequest): Promise<Uint8Array> {
    const digest = sha256(request.content);
    const known = this.#knownAnswer(request.key, digest);
    if (known !== null) return known;
    mustLead(this.#deps.core);
    const { checkpoint: before } = this.#attempts.get(request.key) ?? {};
    const attempt: Attempt = { digest, checkpoint: before ?? request.checkpoint(), answer: null };
    this.#attempts.set(request.key, attempt);
    for (const [key] of this.#attempts) {
      if (this.#attempts.size <= MAX_ATTEMPTS) break;
      this.#attempts.delete(key);
    }
    attempt.answer = this.#run(request, attempt, before);
    try {
      return await attempt.answer;
    } catch (error) {
      attempt.answer = null;
      if (CordwoodError.is(error) && error.code === 'KEY_REUSED') this.#attempts.delete(request.key);
      throw error;
    }
  }

  #knownAnswer(key: string, digest: Buffer): Uint8Array | Promise<Uint8Array> | null {
    const recorded = this.#recordedAnswer(key, digest);
    const attempt = this.#attempts.get(key);
    if (recorded !== null || attempt === undefined) return recorded;
    if (!attempt.digest.equals(digest)) throw keyReused();
    return attempt.answer;
  }

  #recordedAnswer(key: string, digest: Buffer): Uint8Array | null {
    const recorded = this.#deps.state.answerOfKey(keyOfAnswer(key), digest);
    if (recorded?.status === Status.keyReused) throw keyReused();
    if (recorded?.status === Status.responseDropped) throw responseDropped('was applied');
    return recorded?.body ?? null;
  }

  async #run(request: KeyedRequest, { digest, checkpoint }: Attempt, before: unknown): Promise<Uint8Array> {
    const { core, logger, runtime, state } = this.#deps;
    const nonce = runtime.random();
    // On a follower, the receipt would be forwarded.
    mustLead(core);
    const begun = await this.#record(Buffer.from(request.key), digest, encodeValue([nonce, checkpoint]));
    // Check again: only now has this node applied all receipts that earlier leaders recorded.
    const recorded = this.#recordedAnswer(request.key, digest);
    if (recorded !== null) return recorded;
    if (request.awaitsKeys && state.appliedIndex < core.state.termStartIndex)
      throw new CordwoodError(
        'NO_LEADER',
        'the new leader has not committed an entry yet, so it cannot ' +
          'tell whether the idempotency key was used: retry the request',
      );
    const [firstNonce, first] = begun === null ? [nonce] : (decodeValue(begun) as [number, unknown]);
    const answer = await request.run(firstNonce === nonce ? before : first);
    // The request has run, so its answer is true whatever happens to the receipt.
    const kept = await this.#record(keyOfAnswer(request.key), digest, answer).catch(() => null);
    if (kept instanceof Uint8Array) {
      // From now on the key lasts as long as the cluster remembers it.
      this.#attempts.delete(request.key);
      return kept;
    }
    if (begun === null)
      logger.warn(
        {},
        'the idempotency key of an admin request cannot be replicated ' +
          'now: only this node will recognize a retry of the request',
      );
    return answer;
  }

  /** Resolves to the first body that was recorded under `key`; to null if the cluster takes no writes. */
  async #record(key: Uint8Array, digest: Uint8Array, body: Uint8Array): Promise<Uint8Array | null> {
    const frame = encodeReceipt(key, digest, body);
    const sink: Sink = { out: new ByteWriter(), flush: () => undefined };
    this.#deps.admission.submit(frame, 0, frame.length, sink);
    await this.#until(() => sink.out.position > 0);
    if (sink.out.position === 0) return null;
    const response = sink.out.take();
    const status = frameFlags(response, 0);
    if (status === Status.ok) return response.subarray(FRAME_HEADER_BYTES);
    if (status === Status.keyReused) throw keyReused();
    if (status === Status.responseDropped) throw responseDropped('has begun');
    if (status === Status.diskFull || (status === Status.busy && this.#deps.baseline.isClosed)) return null;
    throw new CordwoodError('NOT_LEADER', 'leadership was lost before the request began');
  }

  /** Waits until `isDone` returns true, or it is clear that nothing can be committed. */
  #until(isDone: () => boolean): Promise<void> {
    const { core, electionTimeoutMs, liveness, loop } = this.#deps;
    const startMs = loop.now;
    const isStuck = (): boolean =>
      loop.now - startMs >= TIMEOUTS_WITHOUT_QUORUM * electionTimeoutMs &&
      !canWrite(core.config, (id) => liveness.canVote(id));
    const limits = { deadlineMs: startMs + RECEIPT_TIMEOUTS * electionTimeoutMs };
    return waitUntil(loop, () => isDone() || isStuck(), limits, 'timed out recording the idempotency key');
  }
}

/** The byte 0xff never occurs in UTF-8, so the result cannot collide with a caller's key. */
function keyOfAnswer(key: string): Uint8Array {
  return Buffer.concat([Uint8Array.of(0xff), sha256(key)]);
}

function sha256(content: Uint8Array | string): Buffer {
  return createHash('sha256').update(content).digest();
}

function responseDropped(progress: string): CordwoodError {
  return new CordwoodError(
    'RESPONSE_DROPPED',
    `the request with this idempotency key ${progress}, but its response is no longer stored: check its effect with \`cordwood members\``,
  );
}

function keyReused(): CordwoodError {
  return new CordwoodError(
    'KEY_REUSED',
    'this idempotency key was used for another request: use a new key for each distinct request',
  );
}
