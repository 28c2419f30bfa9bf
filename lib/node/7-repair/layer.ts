import type { LogDamage } from '../../log/log-store.ts';
import { pageFileNumber } from '../../log/pages/page-directory.ts';
import { Backups } from './files/backup.ts';
import { FileWatch } from './files/file-watch.ts';
import { QuarantineGuard } from './log/quarantine-guard.ts';
import { LogRepair } from './log/log-repair.ts';
import { DataRepair } from './data/data-repair.ts';
import { MaintenanceLayer } from '../6-maintenance/layer.ts';

/** Detects and repairs damaged files. */
export abstract class RepairLayer extends MaintenanceLayer {
  readonly fileWatch: FileWatch = new FileWatch(this);
  readonly dataRepair: DataRepair = new DataRepair(this);
  readonly quarantine: QuarantineGuard = new QuarantineGuard(this, this.opened.quarantine);
  readonly logRepair: LogRepair = new LogRepair(this);
  readonly backups: Backups = new Backups(this);

  onDamage(damage: LogDamage): void {
    const page = pageFileNumber(damage.file);
    if (page === null || !this.state.pager.markDamaged(page, damage.offset)) this.snapshots.renew(damage);
  }
}
