import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { AppendAck, Message, NodeId } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Transport } from '../../transport/transport.ts';
import { Activation } from '../members/activation.ts';
import { Admission } from '../requests/admission.ts';
import { Applier } from '../loop/applier.ts';
import { BatchSize } from '../loop/batcher.ts';
import type { ClusterClock } from '../clock/cluster-clock.ts';
import { WallClocks } from '../clock/wall-clocks.ts';
import { WallTimer } from '../clock/wall-timer.ts';
import { Forwarder } from '../requests/forwarder.ts';
import { GiveWay } from '../loop/give-way.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { LoopLoad, Pipeline } from '../loop/pipeline.ts';
import { MachineTimer } from './machine-timer.ts';
import { PeerSender } from '../loop/append-outbox.ts';
import { AnswerCheck } from '../guards/answer-check.ts';
import { CatchUp } from '../guards/catch-up.ts';
import { Hibernation } from '../guards/hibernation.ts';
import { MemoryGuard } from '../guards/memory-guard.ts';
import type { ProcessMemory } from '../guards/process-memory.ts';
import { Liveness } from '../guards/liveness.ts';
import { PeerReports } from '../peers/peer-reports.ts';
import { ReportSender } from '../guards/report-sender.ts';
import type { DiskSpace } from '../../log/disk/space.ts';
import { PendingReads } from '../requests/pending-reads.ts';
import { Health } from '../guards/health.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';
import { Takers } from '../requests/takers.ts';
import { WaitingQueries } from '../requests/waiting-queries.ts';
import { ReadLevels } from '../requests/read-levels.ts';
import { RecordBuffer } from '../loop/record-buffer.ts';
import { Replies } from '../loop/replies.ts';
import { Quarantine } from '../guards/quarantine.ts';
import { DeadConnectionDetector } from '../peers/dead-connection-detector.ts';
import { Snapshots } from '../snapshots/snapshots.ts';
import { SpaceGuard } from '../guards/space-guard.ts';
import { RoleWatcher, type RoleWatcherEvents } from '../requests/role-watcher.ts';
import { TurnLoop } from '../loop/turn-loop.ts';

export interface DriverParts {
  readonly core: RaftCore;
  readonly log: LogStore;
  readonly transport: Transport;
  readonly state: ReplicatedState;
  readonly clock: ClusterClock;
  readonly options: ResolvedOptions;
  readonly registry: PeerRegistry;
  readonly ram?: ProcessMemory | undefined;
  /** Why the node starts in quarantine; null or absent if it does not. */
  readonly quarantine?: string | null;
}

export interface DriverEvents extends RoleWatcherEvents {
  /** Called when the node must stop, because its disk or its machine failed. */
  failed(error: Error): void;
}

/**
 * Carries out what the core decides. A turn begins when everything that is ready has been read and given to the core.
 * Then the clock advances. Then the core's effects are drained once, with one write for each peer and one batch for the
 * log thread. Then committed entries are applied, and every sink that got answers is flushed once.
 */
export class Driver {
  readonly core: RaftCore;
  readonly log: LogStore;
  readonly transport: Transport;
  readonly state: ReplicatedState;
  readonly options: ResolvedOptions;
  readonly registry: PeerRegistry;
  readonly applier: Applier;
  readonly peerSender: PeerSender;
  readonly replies: Replies;
  readonly reads: PendingReads;
  readonly waiting: WaitingQueries;
  readonly takers: Takers;
  readonly forwarder: Forwarder;
  readonly snapshots: Snapshots;
  readonly quarantine: Quarantine;
  readonly space: SpaceGuard;
  readonly memory: MemoryGuard;
  readonly catchUp: CatchUp;
  readonly answers: AnswerCheck;
  readonly reports: PeerReports = new PeerReports();
  readonly reportSender: ReportSender;
  readonly liveness: Liveness;
  readonly hibernation: Hibernation;
  readonly giveWay: GiveWay;
  readonly pipeline: Pipeline;
  readonly activation: Activation;
  readonly machineTimer: MachineTimer;
  readonly wallClocks: WallClocks;
  readonly wallTimer: WallTimer;
  readonly admission: Admission;
  readonly health: Health;
  readonly levels: ReadLevels;
  readonly deadConnections: DeadConnectionDetector;
  readonly loop: TurnLoop;
  readonly records: RecordBuffer;
  readonly roleWatcher: RoleWatcher;
  /** Peers whose control lane is up. */
  readonly connected: Set<NodeId> = new Set();

  readonly #failed: (error: Error) => void;

  /**
   * Builds the parts from the bottom up: each part gets others that are already complete. Callbacks (`failed`, `wake`)
   * are not called while this runs.
   */
  constructor(
    { core, log, transport, state, clock, options, registry, ram, quarantine = null }: DriverParts,
    events: DriverEvents,
  ) {
    const { id, runtime, logger, electionTimeoutMs, maxBatchBytes, maxUncommittedBytes } = options;
    const { connected, reports } = this;
    const replies = new Replies(id);
    const failed = (error: Error): void => {
      events.failed(error);
    };
    const loop = new TurnLoop(core, log, runtime, failed);
    const wake = (): void => {
      loop.wake();
    };

    const liveness = new Liveness({ id, core, connected, reports, runtime });
    const hibernation = new Hibernation(core, loop, electionTimeoutMs);
    const health = new Health({ core, options, registry, reports, liveness, hibernation });
    const space = new SpaceGuard({ core, options, reports, liveness, hibernation });
    const memory = new MemoryGuard({ core, log, state, reports, connected, options }, ram, () => {
      snapshots.ask();
    });
    const answers = new AnswerCheck({ core, state, reports, logger, failed });

    const records = new RecordBuffer(core.lastIndex + 1, clock);
    const { cache } = records;
    const giveWay = new GiveWay({ runtime, lastIndex: core.lastIndex, cache, wake });
    const batchSize = new BatchSize(maxBatchBytes);
    const pipeline = new Pipeline(core, records, replies, new LoopLoad(runtime), batchSize);
    const { proposals } = pipeline;
    const applier = new Applier(
      { state, cache, log, proposals, replies, runtime, batchSize },
      {
        more: wake,
        applied: (index) => {
          answers.applied(index);
        },
        failed,
      },
    );
    const peerSender = new PeerSender(cache, log, transport, (index, error) => {
      // If the entry is applied, a new snapshot replaces it. If not, this node has no other copy of it, and would keep
      // leading without committing anything. So it stops: its next start finds out what is left of its log, and lets
      // other nodes help.
      if (index > applier.applied) failed(error);
    });

    const readLost = (token: number): void => {
      core.readLost(token);
    };
    const reads = new PendingReads(replies, runtime, readLost, maxUncommittedBytes);
    const deadConnections = new DeadConnectionDetector(transport, electionTimeoutMs);
    const forwarder = new Forwarder(transport, replies, runtime, deadConnections);
    const { machine } = state;
    const { features } = options;
    const activation = new Activation({
      id,
      core,
      loop,
      machine,
      registry,
      connected,
      features,
      graceMs: 3 * electionTimeoutMs,
    });
    const admission = new Admission({
      core,
      loop,
      activation,
      machine,
      pipeline,
      forwarder,
      reads,
      replies,
      space,
      memory,
      hibernation,
      giveWay,
      id,
      connected,
      maxUncommittedBytes,
      electionTimeoutMs,
    });
    const snapshots = new Snapshots({
      core,
      log,
      state,
      cache,
      applier,
      transport,
      clock,
      space,
      options,
      wake,
      failed,
    });

    this.core = core;
    this.log = log;
    this.transport = transport;
    this.state = state;
    this.options = options;
    this.registry = registry;
    this.replies = replies;
    this.loop = loop;
    this.liveness = liveness;
    this.hibernation = hibernation;
    this.giveWay = giveWay;
    this.health = health;
    this.space = space;
    this.memory = memory;
    this.catchUp = new CatchUp(core, state, options);
    this.answers = answers;
    this.reportSender = new ReportSender({
      core,
      transport,
      options,
      space,
      memory,
      registry,
      health,
      answers,
      reports,
      connected,
    });
    this.records = records;
    this.pipeline = pipeline;
    this.applier = applier;
    this.peerSender = peerSender;
    this.reads = reads;
    this.waiting = new WaitingQueries(core, state, replies);
    this.takers = new Takers({ core, state, wake });
    this.levels = new ReadLevels({ core, state, applier, options, registry });
    this.deadConnections = deadConnections;
    this.forwarder = forwarder;
    this.activation = activation;
    this.machineTimer = new MachineTimer({
      core,
      state,
      clock,
      pipeline,
      hibernation,
      space,
      patienceMs: electionTimeoutMs,
    });
    this.wallClocks = new WallClocks({ id, core, clock, runtime, transport, registry, connected });
    this.wallTimer = new WallTimer({
      core,
      machine,
      wallClocks: this.wallClocks,
      submit: (frames, answers) => {
        admission.submit(frames, 0, frames.length, answers);
      },
    });
    this.admission = admission;
    this.snapshots = snapshots;
    this.roleWatcher = new RoleWatcher(
      { id, core, admission, pipeline, forwarder, peerSender, replies, snapshots },
      events,
    );
    this.quarantine = new Quarantine(core, log, options, quarantine, { wake, failed });
    this.#failed = failed;
  }

  /** Called when the log has checked how much space the disk has. */
  hearOfSpace(space: DiskSpace): void {
    if (!this.space.take(space)) return;
    this.reportSender.send();
    this.loop.wake();
  }

  /** Handles a message from a peer's core. `bytes` holds the records of an append, from `recordsAt` on. */
  receive(from: NodeId, message: Message, bytes: Uint8Array, recordsAt: number): void {
    if (message.kind === 'appendAck' && this.#changesNothing(from, message)) return;
    this.loop.wake();
    // The log may have acknowledged entries to the leader without telling this node yet. They must not be treated as
    // lost.
    if (message.kind === 'refetch') this.log.poll();
    if (message.kind === 'append') this.catchUp.hearOf(message.commit);
    if (this.space.refuses(message)) return;
    // A voter's lease promise counts from the core's clock, so that clock must not be behind the arrival of the
    // message.
    if (this.options.leaseReads && message.kind === 'heartbeat') this.core.clock(this.loop.now);
    const first = this.core.receive(from, message);
    // Do this before records are replaced, because clients that still wait for the old entries are answered from their
    // records.
    this.roleWatcher.followRole();
    if (first !== 0 && message.kind === 'append') this.records.keep(message, first, bytes, recordsAt);
  }

  /**
   * Handles an ack without a turn if everything it covers is already committed and applied, and returns whether it did.
   * The acks of the slower followers are like that, and would cause a third of a busy leader's turns.
   */
  #changesNothing(from: NodeId, message: AppendAck): boolean {
    if (this.loop.due || message.rejected || message.term !== this.core.term || !this.#isAtRest())
      return false;
    this.core.clock(this.loop.now);
    this.core.receive(from, message);
    if (!this.#isAtRest()) this.loop.wake();
    return true;
  }

  /** Whether this node leads and has nothing to commit, apply or send, and no code waits for its next turn. */
  #isAtRest(): boolean {
    if (!this.core.settled || this.applier.applied < this.core.commitIndex) return false;
    return this.pipeline.batcher.queuedBytes === 0 && !this.loop.watched;
  }

  /**
   * Called when the write `ticket` is durable. `forMs`: how long it has been durable. `acked`: the last ticket whose
   * ack has left.
   */
  durable(ticket: number, forMs: number, acked: number): void {
    this.loop.wake();
    this.records.durableTicket = ticket;
    this.health.durable(ticket, forMs);
    try {
      this.core.durable(ticket, acked);
    } catch (error) {
      // No turn would catch this error. A violated invariant must stop the node, not the process around it.
      this.#failed(error as Error);
    }
  }

  /** Ends all turns. Every waiting client gets a correct answer about the outcome of its request. */
  stop(message: string): void {
    if (this.loop.stopped) return;
    try {
      this.#settleAll(message);
    } finally {
      // Code that still asks this node for its state must not see it as the leader.
      this.core.stepDown();
      this.loop.stop();
      this.admission.releaseWaiters();
      this.loop.callWatchers();
    }
  }

  #settleAll(message: string): void {
    this.pipeline.abandon(message);
    this.pipeline.refuseAll(Status.shuttingDown, message);
    this.admission.refuseHeld(Status.shuttingDown, message);
    this.reads.refuseAll(Status.shuttingDown, message);
    this.waiting.refuseAll(Status.shuttingDown, message);
    this.takers.refuseAll(new CordwoodError('SHUTTING_DOWN', message));
    if (this.core.leader !== 0) this.forwarder.lost(this.core.leader);
    this.replies.flush();
    this.transport.flush();
  }
}
