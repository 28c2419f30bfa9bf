import type { ByteWriter } from '../../../../protocol/byte-writer.ts';

/** Older gaps are merged, which can only make a lease longer. The number affects results, so it must never change. */
const MAX_GAPS = 16;

/**
 * The spans of the cluster's time that may not have passed. One leader stamps its entries by elapsed time. But after a
 * restart of all nodes, the next leader has only wall clocks to go by, and they may have been set forward. A holder cannot
 * know of that, so a lease does not run from the last entry of one leader to the first entry of the next.
 */
export class LeaderGaps {
  #lastChangeMs = 0;
  /** Oldest first. */
  readonly #gaps: { fromMs: number; readonly toMs: number }[] = [];

  /** Called for each change to the locks. A wrapper may hide `previousEntryMs`; then a gap begins at the last such change. */
  note(timeMs: number, newLeader: boolean, previousEntryMs = 0): void {
    const gaps = this.#gaps;
    if (newLeader) gaps.push({ fromMs: Math.max(this.#lastChangeMs, previousEntryMs), toMs: timeMs });
    if (gaps.length > MAX_GAPS) {
      const oldest = gaps.shift()!;
      gaps[0]!.fromMs = oldest.fromMs;
    }
    this.#lastChangeMs = timeMs;
  }

  /** Returns how much of the time since `startMs` lies in gaps. */
  since(startMs: number): number {
    let sumMs = 0;
    for (const { fromMs, toMs } of this.#gaps) sumMs += Math.max(0, toMs - Math.max(fromMs, startMs));
    return sumMs;
  }

  /** Writes `| lastChangeMs u64 | count u32 |`, and `| fromMs u64 | toMs u64 |` for each gap. */
  save(out: ByteWriter): void {
    out.u64(this.#lastChangeMs).u32(this.#gaps.length);
    for (const { fromMs, toMs } of this.#gaps) out.u64(fromMs).u64(toMs);
  }

  async load(reader: { u32(): Promise<number>; u64(): Promise<number> }): Promise<void> {
    this.#lastChangeMs = await reader.u64();
    for (let left = await reader.u32(); left > 0; left--)
      this.#gaps.push({ fromMs: await reader.u64(), toMs: await reader.u64() });
  }
}
