import { Cause, type Causes } from '../0-base/loop/cause.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { RecordBuffer } from '../2-batch-writes/record-buffer.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';

/** A follower keeps this much of its committed entries in memory until it applies them. */
const MAX_UNAPPLIED_BYTES = 32 << 20;

interface RecordReleaseDeps extends Pick<CommonDeps, 'core' | 'holds' | 'transport'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly records: Pick<RecordBuffer, 'evict' | 'pinnedBytes' | 'recycle'>;
}

/** Releases the memory of records that are durable and applied. */
export class RecordRelease {
  readonly wakesOn: Causes = Cause.log | Cause.state;
  readonly #deps: RecordReleaseDeps;

  constructor(deps: RecordReleaseDeps) {
    this.#deps = deps;
  }

  turn(): void {
    const { applier, core, holds, records, transport } = this.#deps;
    const { applied } = applier;
    // Nothing slows the leader down for a follower that is being repaired or waits for pages. It reads its log later.
    const lags =
      applied < core.commitIndex &&
      (holds.isOutOfService || (core.role !== 'leader' && records.pinnedBytes > MAX_UNAPPLIED_BYTES));
    records.evict(Math.min(lags ? core.commitIndex : applied, core.durableIndex));
    records.recycle(transport);
  }
}
