import { type Finding, info } from '../../util/finding.ts';
import type { Holds } from '../0-base/holds/holds.ts';
import type { NodeHold } from '../0-base/holds/node-hold.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';
import type { RaftCore } from '../../core/raft-core.ts';

export interface HoldWatchDeps {
  readonly holds: Pick<Holds, 'all'>;
  readonly core: Pick<RaftCore, 'commitIndex'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly pipeline: { readonly batcher: Pick<Pipeline['batcher'], 'queuedCommands'> };
}

/** Tells `explain` which holds have delayed entries, writes, reads or snapshots for longer than usual. */
export class HoldWatch {
  readonly #deps: HoldWatchDeps;
  /** The holds that were in force at the last sweep. */
  #recent: readonly NodeHold[] = [];
  /** The holds that were in force at both of the last two sweeps. */
  #lasting: readonly NodeHold[] = [];

  constructor(deps: HoldWatchDeps) {
    this.#deps = deps;
  }

  /** Called once per election timeout. Shorter holds are routine, and are not reported. */
  sweep(): void {
    const inForce = this.#deps.holds.all.filter((hold) => this.#stoppedBy(hold).length > 0);
    this.#lasting = inForce.filter((hold) => this.#recent.includes(hold));
    this.#recent = inForce;
  }

  findings(): Finding[] {
    const index = this.#deps.applier.applied + 1;
    return this.#lasting.flatMap((hold) => {
      const stops = this.#stoppedBy(hold);
      if (stops.length === 0) return [];
      const message = `on hold at entry ${index} (suspended: ${stops.join(', ')}): ${hold.why!()}`;
      return info('node', 'ON_HOLD', message, { data: { hold: hold.name, index, stops: stops.join() } });
    });
  }

  #stoppedBy(hold: NodeHold): string[] {
    const { applied } = this.#deps.applier;
    const stops: string[] = [];
    if (applied < this.#deps.core.commitIndex && (hold.applyLimit?.() ?? Infinity) <= applied)
      stops.push('entries');
    if (this.#deps.pipeline.batcher.queuedCommands > 0 && hold.stopsProposals?.() === true)
      stops.push('writes');
    if (hold.stopsReads?.() === true) stops.push('reads');
    if (hold.stopsSnapshots?.() === true) stops.push('snapshots');
    return stops;
  }
}
