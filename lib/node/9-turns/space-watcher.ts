import type { DiskSpace } from '../../log/disk/disk.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { ReportSender } from '../6-maintenance/report-sender.ts';
import type { SpaceGuard } from '../1-sensors/disk-space/space-guard.ts';
import type { Telemetry } from '../8-api/telemetry/telemetry.ts';
import { Cause, type Causes } from '../0-base/loop/cause.ts';

export interface SpaceWatcherDeps extends Pick<CommonDeps, 'id' | 'wake'> {
  readonly space: Pick<SpaceGuard, 'low' | 'record' | 'review'>;
  readonly reportSender: Pick<ReportSender, 'send'>;
  readonly telemetry: Pick<Telemetry, 'events'>;
}

/** Tells the peers and the event log when the disk has become nearly full, or has space again. */
export class SpaceWatcher {
  readonly wakesOn: Causes = Cause.state;
  readonly #deps: SpaceWatcherDeps;

  constructor(deps: SpaceWatcherDeps) {
    this.#deps = deps;
  }

  measured(space: DiskSpace): void {
    if (this.#deps.space.record(space)) this.#announce();
  }

  turn(): void {
    if (this.#deps.space.review()) this.#announce();
  }

  #announce(): void {
    const { id, reportSender, space, telemetry, wake } = this.#deps;
    reportSender.send();
    telemetry.events.add(
      'node',
      `the disk of node ${id} ${space.low ? 'is nearly full' : 'has space again'}`,
    );
    wake();
  }
}
