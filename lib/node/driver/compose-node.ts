import type { RaftCore } from '../../core/raft-core.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { NodeView } from '../status/node-view.ts';
import type { NodeStatus } from '../status/status.ts';
import { WriteReach } from '../overview/write-reach.ts';
import { Driver } from './driver.ts';
import { everyStep } from '../loop/every-step.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import { Turn } from './turn.ts';
import { measureNode } from '../overview/measure-node.ts';
import { NodeOverview } from '../overview/node-overview.ts';
import { mustKnowFeatures } from '../peers/features.ts';
import type { Activation } from '../members/activation.ts';
import type { CatchUp } from '../guards/catch-up.ts';
import { LeaderWatch } from '../members/leader-watch.ts';
import { Leadership } from '../members/leadership.ts';
import { Membership } from '../members/membership.ts';
import type { PeerReports } from '../peers/peer-reports.ts';
import { aboutNewcomers } from '../auto-id/explain-newcomers.ts';
import { Merged } from '../merged/merged.ts';
import { PeerInbox } from './peer-inbox.ts';
import { PeerLanes } from './peer-lanes.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import { Autopilot } from '../replicas/autopilot.ts';
import { Admin } from '../api/admin.ts';
import type { Admission } from '../requests/admission.ts';
import { ClientRequests } from '../api/client-requests.ts';
import { Backups } from '../api/backup.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { NodeParts, PeerCertificates } from '../start/bootstrap.ts';
import type { LogNews } from '../start/early-log-events.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { Shutdown } from '../start/shutdown.ts';

/** The parts of a `RaftNode`, grouped by what a program can ask of it. */
export interface ComposedNode {
  readonly certificates: PeerCertificates | undefined;
  readonly reports: PeerReports;
  readonly core: RaftCore;
  readonly state: ReplicatedState;
  readonly loop: TurnLoop;
  readonly registry: PeerRegistry;
  readonly admission: Admission;
  readonly requests: ClientRequests;
  readonly snapshots: Snapshots;
  readonly merged: Merged;
  readonly backups: Backups;
  readonly membership: Membership;
  readonly activation: Activation;
  readonly catchUp: CatchUp;
  readonly leadership: Leadership;
  readonly leaderWatch: LeaderWatch;
  readonly view: NodeView;
  readonly overview: NodeOverview;
  readonly shutdown: Shutdown;
  readonly lanes: PeerLanes;
  /** Receives the reports of the log. */
  readonly logListener: LogNews;
}

/**
 * Puts a node together from what `openParts` has opened. Only this function and the turn know the whole driver: every
 * other part gets just what it uses. Callbacks are not called before this function returns.
 */
export function composeNode(options: ResolvedOptions, parts: NodeParts): ComposedNode {
  const { clusterId, environment, registry, newcomers, core, state, transport } = parts;
  const startedMs = options.runtime.now();
  const failed = (error: Error): void => {
    shutdown.fail(error);
  };
  const driver = new Driver(
    { ...parts, options, ram: environment.ram },
    {
      changed: () => {
        driver.catchUp.doubt();
        leaderWatch.follow();
        overview.followLeader(core.leader);
      },
      reconfigured: () => {
        const { config } = core;
        overview.followMembers();
        registry.follow(config, core.configIndex);
        try {
          mustKnowFeatures(config, options.features);
          environment.useFeatures?.(config.features ?? []);
        } catch (error) {
          failed(error as Error);
        }
      },
      failed,
    },
  );
  const { loop, replies, reports, hibernation, snapshots } = driver;
  loop.open(
    new Turn(driver, {
      turn: (now) => {
        overview.turn(now);
        merged.turn();
        writeReach.turn(now);
      },
      stalled: (now, lateMs) => {
        overview.recorder.stalled(now, lateMs);
      },
      end: () => {
        overview.close();
      },
    }),
  );

  const leaderWatch = new LeaderWatch({ core, transport, options });
  const leadership = new Leadership(driver);
  const membership = new Membership({
    id: options.id,
    clusterId,
    incarnation: environment.incarnation,
    core,
    registry,
    introduce: (...args) => environment.introduce(...args),
    loop,
    electionTimeoutMs: options.electionTimeoutMs,
    hibernation,
    liveness: driver.liveness,
    activation: driver.activation,
    collectMerged: (id, waiting) => merged.collect(id, waiting),
    hasRoom: (id) => (id === options.id ? !driver.space.low : reports.of(id)?.low !== true),
  });
  const view: NodeView = new NodeView({
    node: driver,
    clusterId,
    startedMs,
    registry,
    newcomers,
    membership,
    leaderWatch,
    failure: () => shutdown.failure,
    merged: () => merged.status(),
    certificates: environment.certificates,
  });
  if (environment.findings !== undefined) view.addFindings(() => environment.findings!());
  view.addFindings(() => driver.answers.findings());
  const { place } = options;
  const autopilot =
    place &&
    new Autopilot({
      place,
      options,
      incarnation: environment.incarnation,
      core,
      liveness: driver.liveness,
      membership,
      newcomers,
      registry,
      introduce: environment.introduce,
      fail: failed,
    });
  view.addFindings(() => autopilot?.findings() ?? aboutNewcomers(core.config, newcomers.waiting));
  newcomers.listen(({ succeeds }) => {
    if (succeeds === environment.incarnation) leadership.resign().catch(failed);
    return {};
  });
  view.addFindings(() => driver.wallClocks.findings());
  replies.whyNoLeader = () => view.whyNoLeader();

  const overview: NodeOverview = new NodeOverview({
    id: options.id,
    core,
    log: parts.log,
    runtime: options.runtime,
    transport,
    registry,
    connected: driver.connected,
    view,
    certificates: environment.certificates,
    measure: () => measureNode(driver),
  });
  const writeReach = new WriteReach({
    id: options.id,
    core,
    liveness: driver.liveness,
    hibernation,
    known: overview.known,
    electionTimeoutMs: options.electionTimeoutMs,
    logger: options.logger,
  });

  const merged: Merged = new Merged({
    files: environment.merged,
    options,
    core,
    loop,
    transport,
    registry,
    space: driver.space,
    memory: driver.memory,
    connected: driver.connected,
    activation: driver.activation,
    failed,
  });
  view.addFindings(() => [...merged.findings(), ...driver.catchUp.findings()]);
  driver.memory.mergedBytes = () => merged.open?.data.bytes ?? 0;

  const admin = new Admin({
    core,
    loop,
    transport,
    replies,
    hibernation,
    dropMerged: (what) => merged.drop(what),
    activation: driver.activation,
    takers: driver.takers,
    reconfigure: (target, change) => membership.reconfigure(target, change),
    replace: (replacement, change) => membership.replace(replacement, newcomers, change),
    handOver: (target, timeoutMs) => leadership.transfer(target, timeoutMs),
    explain: () => view.explain(),
    members: () => view.members(),
  });
  const { admission, reads, waiting, levels, forwarder, connected } = driver;
  const status = (): NodeStatus => view.status();
  const requests = new ClientRequests({
    core,
    loop,
    admission,
    levels,
    reads,
    waiting,
    replies,
    hibernation,
    giveWay: driver.giveWay,
    admin,
    status,
    merged,
  });
  const inbox = new PeerInbox({
    core,
    loop,
    transport,
    admission,
    forwarder,
    replies,
    reports,
    overview,
    answers: driver.answers,
    wallClocks: driver.wallClocks,
    catchUp: driver.catchUp,
    snapshots,
    merged,
    admin,
    maxUncommittedBytes: options.maxUncommittedBytes,
    messages: driver,
  });
  const lanes = new PeerLanes({
    id: options.id,
    core,
    loop,
    inbox,
    admin,
    leaderWatch,
    overview,
    registry,
    reportSender: driver.reportSender,
    wallClocks: driver.wallClocks,
    snapshots,
    merged,
    peerSender: driver.peerSender,
    forwarder,
    deadConnections: driver.deadConnections,
    connected,
    failed,
  });
  const shutdown: Shutdown = new Shutdown({
    loop,
    snapshots,
    requests,
    leaderWatch,
    logger: options.logger,
    stop: (message) => {
      autopilot?.close();
      driver.stop(message);
    },
    resign: async () => {
      if (autopilot !== null) await autopilot.leave();
      await leadership.resign();
    },
    release: () => everyStep([() => merged.close(), () => parts.close(), () => place?.release()]),
  });
  return {
    certificates: environment.certificates,
    core,
    state,
    loop,
    registry,
    reports,
    admission,
    requests,
    snapshots,
    merged,
    backups: new Backups({
      core,
      state,
      options,
      loop,
      requests,
      clusterId,
      merged: () => merged.open?.save() ?? null,
    }),
    membership,
    activation: driver.activation,
    catchUp: driver.catchUp,
    leadership,
    leaderWatch,
    view,
    overview,
    shutdown,
    lanes,
    logListener: {
      onDurable: (ticket, forMs, acked) => {
        driver.durable(ticket, forMs, acked);
      },
      onFailure: failed,
      onDamage: (damage) => {
        snapshots.renew(damage);
      },
      onSpace: (space) => {
        driver.hearOfSpace(space);
        overview.followSpace(driver.space.low);
      },
      onUnsynced: (where) => {
        const text =
          'this file system cannot make file names durable: after a power cut, files created shortly before it may ' +
          'be missing. Keep the data on a local disk';
        options.logger.warn({ ...where }, text);
        view.addFindings(() => [{ topic: 'disk', code: 'SETUP', severity: 'warning', message: text }]);
      },
    },
  };
}
