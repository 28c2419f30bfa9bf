import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { crc32 } from '../../../../../protocol/crc.ts';
import { poolsOf } from '../../../../bytes/slab-pool.ts';
import { DISCARD_LEVEL } from '../../../../machine/engine-levels.ts';
import type { PagedPart } from '../../../../machine/paged-parts.ts';
import { encodeDiscard } from '../../../../machine/sessions/discard-frame.ts';
import { hasAllKeys, PAUSE_MS } from '../../../../machine/timer-pauses.ts';
import { type DiscardDeps, rangeOf, type RepairOutcomes } from './discard-lost.ts';
import { Cause, type Causes } from '../../../0-base/loop/cause.ts';

/** With more lost pages than this, all timers of their part stay paused. */
const MAX_RANGES = 1000;
const CHECK_MS = 200;
/** The length of a pause that cannot be narrowed to some keys, in multiples of `PAUSE_MS`, by consecutive refused ticks. */
const PAUSES = [1, 4, 16];
const ALL_KEYS = { owner: 0, key: new Uint8Array(0), before: null };

/** Consecutive pauses of one part's timers. The times are cluster time. */
interface Series {
  /** An index into `PAUSES`. */
  readonly step: number;
  /** The pause is renewed until it reaches this time. */
  readonly probeMs: number;
  untilMs: number;
  /** The most lost pages that the part has had during this step. With fewer, the next tick may succeed. */
  lostPages: number;
}

/**
 * On the leader: narrows the pause of a part's timers to the timers of its lost keys, renews the pause while
 * they are lost, and then ends it. These changes go through the log, because replicas have different pages,
 * so a refused tick cannot say which keys it needed. A pause that cannot be narrowed is prolonged if the tick
 * after it is refused too.
 */
export class LostTimers {
  readonly wakesOn: Causes = Cause.state;
  readonly #deps: DiscardDeps;
  readonly #pageRepair: RepairOutcomes;
  /** By the offset of a part's pause: what was proposed last, and when. */
  #proposed = new Map<number, { readonly crc: number; readonly atMs: number }>();
  /** By the same offset. Followers track the series too, because a refused tick causes a change of leader. */
  readonly #series = new Map<number, Series>();
  #dueMs = 0;

  constructor(deps: DiscardDeps, pageRepair: RepairOutcomes) {
    this.#deps = deps;
    this.#pageRepair = pageRepair;
  }

  nextTurnMs(): number {
    const { core, state } = this.#deps;
    return state.timerPauses.list.length > 0 && core.role === 'leader' ? this.#dueMs : Infinity;
  }

  turn(now: number): void {
    if (this.#deps.state.timerPauses.list.length > 0) this.#follow();
    if (now < this.nextTurnMs()) return;
    this.#dueMs = now + CHECK_MS;
    const { loop, pipeline, state } = this.#deps;
    if (!this.#pageRepair.hasOutcomes || state.engineLevel < DISCARD_LEVEL) return;
    const lost = this.#pageRepair.fetch.missing();
    const before = this.#proposed;
    this.#proposed = new Map();
    for (const { offset, part, ranges: skipped } of state.timerPauses.ofParts()) {
      const { machine, namespace } = part;
      const own = lost
        .filter(({ store }) => store.part.machine === machine)
        .map(({ place }) => rangeOf(place));
      const { at = -1, keyedAlike = [] } = poolsOf(machine)[0]?.timers ?? {};
      let ranges = own.filter(({ owner }) => keyedAlike.includes(owner));
      // A range that covers all keys narrows nothing: no timer could run, and `explain` must continue to say
      // so.
      const canNarrow =
        !ranges.some(hasAllKeys) && own.every(({ owner }) => owner !== at) && ranges.length > 0;
      const staysWide = !this.#isWhole(part) && (!canNarrow || ranges.length > MAX_RANGES);
      if (staysWide) {
        const series = this.#series.get(offset)!;
        series.lostPages = Math.max(series.lostPages, own.length);
        if (skipped !== undefined || own.length < series.lostPages || series.untilMs >= series.probeMs)
          continue;
        ranges = [ALL_KEYS];
      }
      const frame = encodeDiscard({ namespace, part: machine.name ?? '', ranges, onlyPauses: true });
      const [crc, last] = [crc32(frame), before.get(offset)];
      // If a tick was refused in spite of these ranges, proposing them again at once would only cause another
      // rewind.
      const isDue =
        last?.crc !== crc ||
        now - last.atMs >= (skipped === undefined && !staysWide ? PAUSE_MS : PAUSE_MS / 3);
      this.#proposed.set(offset, isDue ? { crc, atMs: now } : last);
      if (!isDue) continue;
      pipeline.batcher.add(frame, 0, frame.length, { out: new ByteWriter(), flush: () => undefined });
      loop.wake();
    }
  }

  #follow(): void {
    for (const { offset, untilMs } of this.#deps.state.timerPauses.list) {
      const [last, sinceMs] = [this.#series.get(offset), untilMs - PAUSE_MS];
      // The same pause has been renewed, or a rewind has restored an earlier pause.
      if (last !== undefined && sinceMs < last.untilMs) last.untilMs = Math.max(last.untilMs, untilMs);
      else {
        const isInARow = last !== undefined && sinceMs < last.untilMs + PAUSE_MS;
        const step = isInARow ? Math.min(last.step + 1, PAUSES.length - 1) : 0;
        this.#series.set(offset, {
          step,
          probeMs: sinceMs + PAUSES[step]! * PAUSE_MS,
          untilMs,
          lostPages: 0,
        });
      }
    }
  }

  /**
   * Whether the part has no bad pages. Ending its pause also ends a pause of all timers, so during such a
   * pause no part may have any.
   */
  #isWhole({ machine }: PagedPart): boolean {
    const { pager, timerPauses } = this.#deps.state;
    if (timerPauses.allUntilMs > 0) return pager.bad.isEmpty;
    const pools = new Set<object>(poolsOf(machine));
    return ![...pager.bad.all()].some(({ pool }) => pools.has(pool));
  }
}
