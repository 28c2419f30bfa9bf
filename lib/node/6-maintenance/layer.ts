import { HoldWatch } from './hold-watch.ts';
import { ReportSender } from './report-sender.ts';
import { KeyCeiling } from './shortage/key-ceiling.ts';
import { SpaceReclaimer } from './shortage/space-reclaimer.ts';
import { PlannedStops } from './planned-stops.ts';
import { CatchUp } from './catch-up.ts';
import { SnapshotShortcut } from './snapshot-shortcut.ts';
import { MachineFindings } from './machine-findings.ts';
import { LastEntries } from './last-entries.ts';
import { MachineTimer, WallTimer } from './machine-timer.ts';
import { LeadershipLayer } from '../5-leadership/layer.ts';

/** Periodic work, and the timers of the machine. */
export abstract class MaintenanceLayer extends LeadershipLayer {
  readonly lastEntries: LastEntries = new LastEntries(this);
  readonly catchUp: CatchUp = new CatchUp(this);
  readonly reportSender: ReportSender = new ReportSender(this);
  readonly shortcut: SnapshotShortcut = new SnapshotShortcut(this);
  readonly reclaimer: SpaceReclaimer = new SpaceReclaimer(this);
  readonly holdWatch: HoldWatch = new HoldWatch(this);
  readonly machineTimer: MachineTimer = new MachineTimer(this);
  readonly keyCeiling: KeyCeiling = new KeyCeiling(this);
  readonly wallTimer: WallTimer = new WallTimer(this);
  readonly machineFindings: MachineFindings = new MachineFindings(this);
  readonly stops: PlannedStops = new PlannedStops(this);
}
