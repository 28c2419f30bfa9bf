import { WallClocks } from './clock/wall-clocks.ts';
import { Health } from './health/health.ts';
import { SpaceGuard } from './disk-space/space-guard.ts';
import { DeadConnectionDetector } from './peers/dead-connection-detector.ts';
import { Resignations } from './peers/resignations.ts';
import { LaggingFollowers } from './peers/lagging-followers.ts';
import { Quiescence, Liveness } from './peers/liveness.ts';
import { PeerReports } from './peers/peer-reports.ts';
import { ReachProbe } from './telemetry/reach-probe.ts';
import { BaseLayer } from '../0-base/layer.ts';

/** Observes the peers, the disk and the clocks. */
export abstract class SensorsLayer extends BaseLayer {
  readonly reports: PeerReports = new PeerReports(this.environment.volumeId);
  readonly deadConnections: DeadConnectionDetector = new DeadConnectionDetector(
    this.transport,
    this.electionTimeoutMs,
  );
  readonly resignations: Resignations = new Resignations();
  readonly liveness: Liveness = new Liveness(this);
  readonly laggards: LaggingFollowers = new LaggingFollowers(this);
  readonly quiescence: Quiescence = new Quiescence(this);
  readonly reachProbe: ReachProbe = new ReachProbe(this);
  readonly health: Health = new Health(this);
  readonly space: SpaceGuard = new SpaceGuard(this);
  readonly wallClocks: WallClocks = new WallClocks(this);
}
