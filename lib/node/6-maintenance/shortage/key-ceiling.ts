import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { encodeTrimKeys } from '../../../machine/sessions/keys/trim-frame.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Admission } from '../../4-serve-requests/writes/admission.ts';
import { Cause, type Causes } from '../../0-base/loop/cause.ts';

/** A key is on disk up to three times: in a page file, in the last snapshot, and in the next. */
const COPIES = 3;
/** Even on a full disk, displaced keys may take this share of the low mark. */
const MARK_SHARE = 1 / 16;
/** A smaller excess is not worth a frame. */
const SLACK_BYTES = 256 << 10;

export interface KeyCeilingDeps extends Pick<CommonDeps, 'core' | 'state' | 'electionTimeoutMs'> {
  readonly space: Pick<SpaceGuard, 'known' | 'markBytes' | 'refusal' | 'spareBytes'>;
  readonly admission: Pick<Admission, 'submit'>;
}

/**
 * Keeps displaced idempotency keys from filling the disk. The key of a pop may take more space than the pop frees, so a full
 * node could not be drained otherwise. Replicas must agree on the keys, whatever their disks, so the leader trims them
 * through the log.
 *
 * It only stops their growth: a key is forgotten to make room for a newer one, never because other data has filled the disk.
 */
export class KeyCeiling {
  readonly wakesOn: Causes = Cause.state;
  readonly #deps: KeyCeilingDeps;
  /**
   * The permitted size of the displaced keys: their actual size, minus any growth for which the disk had no
   * room.
   */
  #allowedBytes = Infinity;
  /** Until then, a frame is in flight or has just been refused. */
  #pausedUntilMs = 0;

  constructor(deps: KeyCeilingDeps) {
    this.#deps = deps;
  }

  nextVisitMs(): number {
    const excessBytes = this.#deps.state.keys.answers.displacedBytes - this.#allowedBytes;
    return excessBytes < SLACK_BYTES ? Infinity : 0;
  }

  turn(now: number): void {
    const { admission, electionTimeoutMs, state } = this.#deps;
    const { displacedBytes } = state.keys.answers;
    if (displacedBytes > this.#allowedBytes)
      this.#allowedBytes = Math.max(this.#allowedBytes, this.#roomBytes());
    this.#allowedBytes = Math.min(this.#allowedBytes, displacedBytes);
    if (displacedBytes - this.#allowedBytes < SLACK_BYTES || now < this.#pausedUntilMs) return;
    this.#pausedUntilMs = now + electionTimeoutMs;
    const frame = encodeTrimKeys(this.#allowedBytes);
    const out = new ByteWriter(64);
    const flush = (): void => {
      if (out.position > 0 && frameFlags(out.buffer, 0) === Status.ok) this.#pausedUntilMs = 0;
    };
    admission.submit(frame, 0, frame.length, { out, flush });
  }

  #roomBytes(): number {
    const { core, space, state } = this.#deps;
    // Set no limit until this leader has caught up: keys that an earlier leader accepted do not count as
    // growth.
    if (core.role !== 'leader' || state.appliedIndex <= core.state.termStartIndex || !space.known)
      return Infinity;
    const spareBytes = space.refusal === null ? space.spareBytes - space.markBytes : 0;
    return Math.floor(Math.max(spareBytes / COPIES, MARK_SHARE * space.markBytes));
  }
}
