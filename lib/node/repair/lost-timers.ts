import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { DISCARD_LEVEL } from '../../machine/engine-levels.ts';
import type { PagedPart } from '../../machine/paged-parts.ts';
import { encodeDiscard } from '../../machine/sessions/discard-frame.ts';
import { PAUSE_MS } from '../../machine/timer-pauses.ts';
import { type DiscardDeps, rangeOf } from './discard-lost.ts';

/** With more lost pages than this, all timers of their part stay paused. */
const MAX_RANGES = 1000;
const CHECK_MS = 200;

/**
 * On the leader: narrows the pause of a part's timers to those of its lost keys, and renews that for as long as they are
 * lost. Then it ends the pause. A refused tick cannot say which keys it needed, because the pages of replicas differ. So this goes through the log.
 */
export class LostTimers {
  readonly #deps: DiscardDeps;
  /** By the offset of a part's pause: what was proposed last, and when. */
  #proposed = new Map<number, { readonly crc: number; readonly atMs: number }>();
  #dueMs = 0;

  constructor(deps: DiscardDeps) {
    this.#deps = deps;
  }

  nextTurnMs(): number {
    const { core, state } = this.#deps;
    return state.timerPauses.list.length > 0 && core.role === 'leader' ? this.#dueMs : Infinity;
  }

  turn(now: number): void {
    if (now < this.nextTurnMs()) return;
    this.#dueMs = now + CHECK_MS;
    const { loop, pageRepair, pipeline, state } = this.#deps;
    if (!pageRepair.hasOutcomes || state.engineLevel < DISCARD_LEVEL) return;
    const lost = pageRepair.missing();
    const before = this.#proposed;
    this.#proposed = new Map();
    for (const { offset, part, ranges: skipped } of state.timerPauses.ofParts()) {
      const { machine, namespace } = part;
      const own = lost
        .filter(({ store }) => store.part.machine === machine)
        .map(({ place }) => rangeOf(place));
      const { at = -1, keyedAlike = [] } = poolsOf(machine)[0]?.timers ?? {};
      const ranges = own.filter(({ owner }) => keyedAlike.includes(owner));
      // No timer could run, and `explain` must go on saying so.
      const isAll = ranges.some(({ key, before }) => key.length === 0 && before === null);
      const canNarrow = !isAll && own.every(({ owner }) => owner !== at) && ranges.length > 0;
      if (!this.#isWhole(part) && (!canNarrow || ranges.length > MAX_RANGES)) continue;
      const frame = encodeDiscard({ namespace, part: machine.name ?? '', ranges, onlyPauses: true });
      const [crc, last] = [crc32(frame), before.get(offset)];
      // If a tick was refused in spite of these ranges, they would only cause the next rewind.
      const isDue = last?.crc !== crc || now - last.atMs >= (skipped === undefined ? PAUSE_MS : PAUSE_MS / 3);
      this.#proposed.set(offset, isDue ? { crc, atMs: now } : last);
      if (!isDue) continue;
      pipeline.batcher.add(frame, 0, frame.length, { out: new ByteWriter(), flush: () => undefined });
      loop.wake();
    }
  }

  /** The end of a part's pause also ends that of all timers, which may be for other data. */
  #isWhole({ machine }: PagedPart): boolean {
    const { pager, timerPauses } = this.#deps.state;
    if (timerPauses.allUntilMs > 0) return pager.bad.isEmpty;
    const pools = new Set<object>(poolsOf(machine));
    return ![...pager.bad.all()].some(({ pool }) => pools.has(pool));
  }
}
