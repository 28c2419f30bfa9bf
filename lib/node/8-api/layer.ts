import { Admin } from './admin/admin.ts';
import { ClientRequests } from './requests/client-requests.ts';
import { Readiness } from './status/readiness.ts';
import { NodeView } from './status/node-view.ts';
import type { Summaries } from '../1-sensors/telemetry/summaries.ts';
import { LogInspector } from './inspection/log-inspector.ts';
import { Telemetry } from './telemetry/telemetry.ts';
import { ClusterVacuum } from './vacuum/cluster-vacuum.ts';
import { NodeVacuum } from './vacuum/node-vacuum.ts';
import { RepairLayer } from '../7-repair/layer.ts';

/** What programs and operators ask of the node. */
export abstract class ApiLayer extends RepairLayer {
  readonly view: NodeView = new NodeView(this);
  readonly readiness: Readiness = new Readiness(this);
  readonly telemetry: Telemetry = new Telemetry(this);
  readonly summaries: Summaries = this.telemetry.summaries;
  readonly logInspector: LogInspector = new LogInspector(this);
  readonly admin: Admin = new Admin(this);
  readonly requests: ClientRequests = new ClientRequests(this);
  readonly nodeVacuum: NodeVacuum = new NodeVacuum(this);
  readonly vacuum: ClusterVacuum = new ClusterVacuum(this);
}
