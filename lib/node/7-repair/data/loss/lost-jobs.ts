import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import { LOSS } from '../../../../machine/abilities.ts';
import type { Parking } from '../../../../machine/loss-handling.ts';
import { DISCARD_LEVEL } from '../../../../machine/engine-levels.ts';
import { type PagedPart, pagedPartsOf } from '../../../../machine/paged-parts.ts';
import { type Discard, encodeDiscard } from '../../../../machine/sessions/discard-frame.ts';
import type { DiscardDeps, RepairOutcomes } from './discard-lost.ts';
import { Cause, type Causes, NO_CAUSE } from '../../../0-base/loop/cause.ts';

/** The most keys that one entry moves, because no other work can interrupt an entry. */
const MAX_MOVED = 1000;
/** The most parked jobs that are listed. Equal to the number of bad pages that a node can list. */
const MAX_ASIDE = 1 << 16;
/** A proposed entry may be lost without notice, so the jobs are checked again after this time. */
const RECHECK_MS = 1000;

/**
 * On the leader: parks the jobs that no member has supplied, so that their queues continue, and requeues
 * those that can be read again. Replicas know of different bad pages, so both actions go through the log.
 */
export class LostJobs {
  readonly #deps: DiscardDeps;
  readonly #pageRepair: RepairOutcomes;
  /** The values at the last check. There is nothing to do unless one of them changes. */
  #term = 0;
  #changes = 0;
  #setAside = 0;
  #againMs = Infinity;

  constructor(deps: DiscardDeps, pageRepair: RepairOutcomes) {
    this.#deps = deps;
    this.#pageRepair = pageRepair;
  }

  nextTurnMs(): number {
    return this.#deps.core.role === 'leader' ? this.#againMs : Infinity;
  }

  get wakesOn(): Causes {
    return this.#deps.core.role === 'leader' ? Cause.state : NO_CAUSE;
  }

  turn(now: number): void {
    const { core, state } = this.#deps;
    const { bad } = state.pager;
    const isSame =
      core.term === this.#term && bad.changes === this.#changes && state.setAside === this.#setAside;
    if ((isSame && now < this.#againMs) || core.role !== 'leader') return;
    if (now < this.#againMs && this.#againMs < Infinity && state.setAside === this.#setAside) return;
    // A new leader must first apply the entries in which its predecessor has parked jobs.
    const isReady = state.appliedIndex >= core.termStartIndex && state.pager.failure === null;
    if (!isReady || !this.#pageRepair.hasOutcomes) {
      if (now >= this.#againMs) this.#againMs = now + RECHECK_MS;
      return;
    }
    [this.#term, this.#changes, this.#setAside, this.#againMs] = [
      core.term,
      bad.changes,
      state.setAside,
      Infinity,
    ];
    // Check again later: a read error counts only once it has persisted, and a replay may yet reach
    // `DISCARD_LEVEL`.
    if (
      bad.count > 0 &&
      (state.engineLevel < DISCARD_LEVEL || [...bad.all()].some(({ isCorrupt }) => !isCorrupt))
    )
      this.#againMs = now + RECHECK_MS;
    if (state.engineLevel < DISCARD_LEVEL) return;
    const missing = this.#pageRepair.fetch.missing().filter(({ place }) => place.span !== null);
    for (const part of pagedPartsOf(state.machine)) {
      const parking = part.machine[LOSS]?.parking?.();
      if (parking === undefined) continue;
      const own = missing
        .filter(({ store }) => store.part.machine === part.machine)
        .map(({ place }) => place);
      const inTheWay = own.filter(({ owner, key }) => unlessBad(() => parking.isInTheWay(owner, key)));
      this.#propose(
        part,
        'aside',
        inTheWay.map(({ key }) => key),
        now,
      );
      this.#propose(
        part,
        'back',
        readableOf(
          parking,
          own.map(({ key }) => key),
        ),
        now,
      );
    }
  }

  #propose(
    { machine, namespace }: PagedPart,
    parking: Discard['parking'],
    keys: readonly Uint8Array[],
    now: number,
  ): void {
    if (keys.length === 0) return;
    const { logger, loop, pipeline } = this.#deps;
    const ranges = keys.slice(0, MAX_MOVED).map((key) => ({ owner: 0, key, before: key }));
    const frame = encodeDiscard({ namespace, part: machine.name ?? '', ranges, parking });
    pipeline.batcher.add(frame, 0, frame.length, { out: new ByteWriter(), flush: () => undefined });
    const what = { jobs: ranges.length, namespace };
    if (parking === 'back')
      logger.info(what, 'parked jobs are readable again and are being returned to their queues');
    else logger.warn(what, 'unreadable jobs are being parked so that their queues can continue');
    this.#againMs = now + RECHECK_MS;
    loop.wake();
  }
}

function readableOf(parking: Parking, missing: readonly Uint8Array[]): Uint8Array[] {
  const textOf = (key: Uint8Array): string => Buffer.from(key).toString('latin1');
  const known = new Set(missing.map(textOf));
  const unknown = (unlessBad(() => parking.keys(MAX_ASIDE)) || []).filter((key) => !known.has(textOf(key)));
  const readable: Uint8Array[] = [];
  for (const key of unknown.slice(0, MAX_MOVED))
    if (unlessBad(() => parking.read(key)) !== false) readable.push(key);
  return readable;
}

function unlessBad<T>(read: () => T): T | false {
  try {
    return read();
  } catch (error) {
    if (error instanceof UnreadablePage) return false;
    throw error;
  }
}
