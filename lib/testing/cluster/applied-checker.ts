import { crc32 } from '../../../protocol/crc.ts';
import type { ChangeObserver } from '../../machine/sessions/machine-changes.ts';
import type { ApplyMeta, TickMeta } from '../../machine/state-machine.ts';
import { DIVERGENCE_HINT } from './strict-buffers.ts';

/** For each entry, a digest of each command and its answer, recorded by the first process that applied it. */
export type AppliedLog = Map<number, number[]>;

export interface AppliedEvents {
  /** Called once for each entry, after its first command. */
  onEntry(index: number): void;
  /** Called after a command of an entry has run. */
  onApplied(index: number): void;
}

/**
 * Observes the machine of one process: every replica must run the same commands with the same answers at the same index,
 * across all restarts.
 */
export class AppliedChecker implements ChangeObserver {
  readonly #applied: AppliedLog;
  readonly #events: AppliedEvents;
  #index = 0;
  #position = 0;

  constructor(applied: AppliedLog, events: AppliedEvents) {
    this.#applied = applied;
    this.#events = events;
  }

  onCommand(command: Uint8Array, status: number, answer: Uint8Array, meta: ApplyMeta): void {
    this.#compare(meta.index, crc32(command, (crc32(answer) ^ status ^ (meta.revision ?? 0)) >>> 0));
  }

  /** All replicas must call `tick` at the same points, with the same time and revision. */
  onTick(meta: TickMeta): void {
    this.#compare(meta.index, crc32(JSON.stringify(meta)));
  }

  onRestore(): void {
    this.#index = 0;
  }

  #enter(index: number): void {
    if (index === this.#index) return;
    this.#index = index;
    this.#position = 0;
    this.#events.onEntry(index);
  }

  #compare(index: number, digest: number): void {
    this.#enter(index);
    let known = this.#applied.get(index);
    if (!known) this.#applied.set(index, (known = []));
    const place = this.#position++;
    if (place === known.length) known.push(digest);
    else if (known[place] !== digest) {
      throw new Error(
        `entry ${index}, command ${place}: another replica applied a different ` +
          `command or returned a different result. ${DIVERGENCE_HINT}`,
      );
    }
    this.#events.onApplied(index);
  }
}
