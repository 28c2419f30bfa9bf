import { crcOf } from '../../protocol/crc.ts';
import type { LostRange } from '../bytes/keyed/discard.ts';
import { poolsOf } from '../bytes/slab-pool.ts';
import { type PagedPart, pagedPartsOf, wordsFor } from './paged-parts.ts';
import type { Askable } from './router.ts';

/*
 * A refused tick is listed among the offsets of an entry's frames, with a number at which no frame begins. That says whose
 * timers pause: all, or those of one part in one namespace.
 */
const ALL = 1;
const FIRST_OF_PARTS = 2 ** 31;

/**
 * How long timers pause after a refused tick. Without a pause, the next entry would need the same lost data,
 * and each attempt costs all nodes a rewind.
 */
export const PAUSE_MS = 60_000;

export interface TimerPause {
  readonly offset: number;
  readonly untilMs: number;
  /** If set, only the timers of these keys pause. */
  readonly ranges?: readonly LostRange[];
}

export function hasAllKeys({ key, before }: LostRange): boolean {
  return key.length === 0 && before === null;
}

export function isOfTick(offset: number): boolean {
  return offset === ALL || offset >= FIRST_OF_PARTS;
}

/**
 * The timers that are paused because one of them needs data that no node can read. This is replicated state.
 */
export class TimerPauses {
  list: readonly TimerPause[] = [];
  /** No timer at all runs before this time; 0 if some do. */
  allUntilMs = 0;
  /**
   * For each paused part, when its pause ends. `combine` does not call the timers of these parts. Nearly
   * always null.
   */
  parts: ReadonlyMap<object, number> | null = null;
  /** Called when the pauses change, so that cached deadlines can be invalidated. */
  readonly listeners: Set<() => void> = new Set();
  readonly #machine: Askable;

  constructor(machine: Askable) {
    this.#machine = machine;
  }

  /** Names the owners of paused timers, for messages. */
  get owners(): string[] {
    if (this.allUntilMs > 0) return ['all data'];
    const { parts } = this;
    return parts === null
      ? []
      : [...pagedPartsOf(this.#machine)].filter(({ machine }) => parts.has(machine)).map(wordsFor);
  }

  /**
   * Returns the offset that says which timers to pause after a tick has met a bad page of `pool`. If the
   * pool's owner is already paused, all timers pause: the owner may be outside `combine`, or another part may
   * read its data.
   */
  offsetFor(pool: object | undefined): number {
    for (const part of pagedPartsOf(this.#machine))
      if (poolsOf(part.machine).some((own) => own === pool))
        return this.parts?.has(part.machine) === true ? ALL : offsetOf(part);
    return ALL;
  }

  begin(offset: number, nowMs: number): void {
    this.set([
      ...this.list.filter((pause) => pause.offset !== offset),
      { offset, untilMs: nowMs + PAUSE_MS },
    ]);
  }

  /**
   * Narrows the pause of a part to the timers of these keys, and restarts its duration. Without keys, the
   * pause ends. With all keys, the part gets no ticks, as after a refusal.
   */
  narrow(part: PagedPart, ranges: readonly LostRange[], nowMs: number): void {
    const offset = offsetOf(part);
    const others = this.list.filter((pause) => pause.offset !== offset);
    if (ranges.length === 0) this.end(part);
    else if (others.length < this.list.length)
      this.set([
        ...others,
        { offset, untilMs: nowMs + PAUSE_MS, ...(ranges.some(hasAllKeys) ? {} : { ranges }) },
      ]);
  }

  *ofParts(): Generator<TimerPause & { readonly part: PagedPart }> {
    for (const part of pagedPartsOf(this.#machine)) {
      const pause = this.list.find(({ offset }) => offset === offsetOf(part));
      if (pause !== undefined) yield { ...pause, part };
    }
  }

  /** Called when a part has changed without a command. Its timers run again. */
  end(part: PagedPart): void {
    this.#follow(this.list.filter(({ offset }) => offset !== ALL && offset !== offsetOf(part)));
  }

  expire(nowMs: number): void {
    if (this.list.length > 0 && this.list[0]!.untilMs <= nowMs)
      this.set(this.list.filter(({ untilMs }) => untilMs > nowMs));
  }

  review(): void {
    this.set(this.list);
  }

  /** `list` has the earliest end first. Pauses of parts that are gone are dropped. */
  set(list: readonly TimerPause[]): void {
    if (list.length > 0 || this.list.length > 0) this.#follow(list);
  }

  #follow(list: readonly TimerPause[]): void {
    const byOffset = new Map([...pagedPartsOf(this.#machine)].map((part) => [offsetOf(part), part.machine]));
    this.list = list.filter(({ offset }) => offset === ALL || byOffset.has(offset));
    this.allUntilMs = list.find(({ offset }) => offset === ALL)?.untilMs ?? 0;
    const ofParts = this.list.filter(({ offset, ranges }) => offset !== ALL && ranges === undefined);
    for (const [offset, machine] of byOffset)
      for (const pool of poolsOf(machine))
        pool.pausedKeys = this.list.find((pause) => pause.offset === offset)?.ranges ?? null;
    this.parts =
      ofParts.length === 0
        ? null
        : new Map(ofParts.map(({ offset, untilMs }) => [byOffset.get(offset)!, untilMs]));
    for (const listener of this.listeners) listener();
  }
}

function offsetOf({ machine, namespace = '' }: PagedPart): number {
  const name = Buffer.from(JSON.stringify([namespace, machine.name ?? '']));
  return FIRST_OF_PARTS + (crcOf(name, 0, name.length) >>> 1);
}
