import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import { spokenVersions, type VersionRange } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { DirectLogStore } from '../../log/engine/direct-log-store.ts';
import type { LogEvents } from '../../log/log-store.ts';
import type { Environment, OpenEnvironment } from '../../node/start/bootstrap.ts';
import { RaftNode } from '../../node/node.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import { CoreChecker, SafetyViolation, type CheckedNode } from '../checks/core-checker.ts';
import { ModelLog } from '../checks/model-log.ts';
import { checkRecovery, NodeWatch } from './node-watch.ts';
import {
  openSimLog,
  simEnvironment,
  type SimNodeOptions,
  type SimStart,
  type SimWorld,
} from './sim-environment.ts';
import type { SimLog } from './sim-log.ts';
import { SimRuntime } from './sim-runtime.ts';
import { DATA_PATH, SimStorage, type DiskFault } from './sim-storage.ts';
import type { SimTransport } from './sim-transport.ts';

/** How often a node checks its disk: the free space, and one piece of the data at rest. */
const CARE_MS = 250;
/** Short sleeps are noticed only when they add up to a quarter of a second. */
const CLOCK_SLACK_MS = 300;

/** A machine with a disk, on which one node is started, killed and started again. */
export class SimNode {
  readonly id: NodeId;
  /** @internal */
  readonly storage: SimStorage;
  readonly #simulation: SimWorld;
  readonly #checker: CoreChecker;
  readonly #options: SimNodeOptions;
  #runtime: SimRuntime | null = null;
  #wallOffsetMs = 0;
  #raft: RaftNode | null = null;
  #simLog: SimLog | null = null;
  #transport: SimTransport | null = null;
  #watch: NodeWatch | null = null;
  #damagesAtStart = 0;
  /** The last look at the cluster's clock while this node led. */
  #clock: { term: number; clockMs: number; atMs: number; wallOffsetMs: number } | null = null;
  /** Why the node refused to start on its data, in which case only an operator can help; null: it has not refused. */
  refused: Error | null = null;
  /** Protocol versions that the installed program speaks. A change takes effect at the next start. */
  versions: VersionRange = spokenVersions;

  /** @internal Nodes are created by a simulation. */
  constructor(simulation: SimWorld, id: NodeId, options: SimNodeOptions) {
    this.#simulation = simulation;
    this.id = id;
    this.#options = options;
    this.#checker = options.stranger ? new CoreChecker() : simulation.checker;
    this.storage = new SimStorage(simulation.random, () => {
      this.crash(true);
    });
  }

  /** Whether the process exists, even if it is paused. */
  get up(): boolean {
    return this.#runtime !== null && !this.#runtime.dead;
  }

  get paused(): boolean {
    return this.#runtime?.paused === true;
  }

  /** The running node; null while it is down or still recovering. */
  get raft(): RaftNode | null {
    return this.up ? this.#raft : null;
  }

  /** Whether the node joined after the cluster began. */
  get joins(): boolean {
    return this.#options.join === true;
  }

  /** @internal */
  get core(): RaftCore {
    return this.#raft!.core;
  }

  /** @internal */
  get hasStarted(): boolean {
    return this.#simLog !== null;
  }

  /** @internal */
  get log(): ModelLog {
    return this.#simLog?.log ?? new ModelLog();
  }

  /** @internal */
  get disk(): SimLog {
    return this.#simLog!;
  }

  /** @internal */
  peer(id: NodeId): CheckedNode | undefined {
    const node = this.#simulation.node(id);
    // A node that never started holds nothing.
    return node?.hasStarted === true ? node : undefined;
  }

  /** @internal */
  get tainted(): boolean {
    return this.storage.tainted;
  }

  /**
   * Whether all data of this node is lost permanently: its directory was wiped, it can no longer start, or its peers
   * refuse it.
   */
  get lost(): boolean {
    return this.refused !== null || (this.tainted && this.storage.generation > 1);
  }

  /** @internal */
  get listening(): SimTransport | undefined {
    return this.up && this.#transport !== null ? this.#transport : undefined;
  }

  /** Makes the `afterCalls`-th call on its disk from now fail with `fault`. */
  failDisk(afterCalls: number, fault: DiskFault): void {
    if (this.up) this.storage.failAfter(afterCalls, fault);
  }

  /** Removes the data directory with everything in it. The process must be down. */
  wipe(): void {
    if (this.up) throw new Error(`node ${this.id} is running`);
    this.#simulation.trace(`the directory of ${this.id} is wiped`);
    this.storage.wipe();
    this.refused = null;
  }

  start(): void {
    if (this.up || this.refused !== null) return;
    const simulation = this.#simulation;
    const runtime = new SimRuntime(simulation.events, simulation.random, simulation.clockDrift);
    runtime.wallOffsetMs = this.#wallOffsetMs;
    this.#runtime = runtime;
    this.#raft = null;
    this.#watch = null;
    this.#clock = null;
    this.#transport = null;
    simulation.trace(`${this.id} starts`);
    const { stranger, ...own } = this.#options;
    const options: NodeOptions = {
      ...own,
      id: this.id,
      dataDir: DATA_PATH,
      machine: stranger?.machine ?? simulation.makeMachine(this.id),
      runtime,
      logger: simulation.loggerOf(this.id),
    };
    const start = {
      node: this,
      simulation,
      checker: this.#checker,
      options: this.#options,
      runtime,
      disk: this.storage.powerOn(),
    };
    this.#damagesAtStart = this.storage.damages;
    const open: OpenEnvironment = (_, { features }, events) =>
      Promise.resolve(this.#environment({ ...start, features }, events));
    RaftNode.start(options, open).then(
      (raft) => {
        if (runtime.dead) return;
        this.#raft = raft;
        this.#watch = new NodeWatch(this, this.#checker, (what) => {
          simulation.count(what);
        });
        simulation.count('starts');
        raft.onFailure((error) => {
          if (!runtime.dead) this.#stopped(error);
        });
      },
      (error: unknown) => {
        if (!runtime.dead) this.#stopped(error as Error);
      },
    );
  }

  /** Kills the process. With `machine` the whole machine stops, and data that was not synced may be lost. */
  crash(machine: boolean): void {
    if (!this.up) return;
    const simulation = this.#simulation;
    simulation.trace(`${this.id} ${machine ? 'loses power' : 'is killed'}`);
    this.#runtime!.kill();
    simulation.network.breakPipes(this.id);
    if (machine) this.storage.losePower();
    else this.storage.kill();
    if (this.#options.stranger === undefined) simulation.onDown(this);
  }

  /** Pauses the process. With `suspend` the whole machine is suspended, and its monotonic clock stops too. */
  pause(suspend = false): void {
    if (!this.up || this.paused) return;
    this.#simulation.trace(`${this.id} ${suspend ? 'is suspended' : 'stands still'}`);
    this.#runtime!.pause(suspend);
  }

  resume(): void {
    if (!this.paused) return;
    this.#simulation.trace(`${this.id} goes on`);
    this.#runtime!.resume();
  }

  /** Moves the machine's wall clock, as an operator or NTP would. The change outlasts restarts of the process. */
  jumpWallClock(byMs: number): void {
    this.#wallOffsetMs += byMs;
    if (this.#runtime) this.#runtime.wallOffsetMs = this.#wallOffsetMs;
  }

  /** @internal Runs `action` as the process would: not while it is paused, and never once it is dead. */
  run(action: () => void): void {
    this.#runtime?.run(action);
  }

  /** @internal Checks what has changed. Called after every event. */
  check(): void {
    if (this.up) this.#watch?.check();
  }

  /** @internal Called when this process's machine has applied the commands of an entry. */
  applied(index: number): void {
    this.#watch?.applied(index);
  }

  #stopped(error: Error): void {
    const simulation = this.#simulation;
    simulation.trace(`${this.id} stopped: ${error.message}`);
    const { storage } = this;
    const code = CordwoodError.is(error) ? error.code : '';
    // A snapshot can be whole when the start checks it and damaged by the time its state is read.
    const decayed = code === 'SNAPSHOT_DAMAGED' && storage.damages > this.#damagesAtStart;
    const told = storage.tainted && (code === 'LOG_DAMAGED' || decayed);
    // Damage that is found while running is left for the next start to repair. If a start cannot repair it, nothing
    // can.
    // Only replicas stop when they are removed; their next start empties the directory.
    if ((told && !decayed && this.#raft === null) || code === 'NODE_REMOVED') this.refused = error;
    else if (!told && !storage.faulty) {
      simulation.fail(error instanceof Error ? error : new Error(String(error)));
    }
    // As with `cordwood start`, a node that cannot continue ends its process.
    simulation.events.after(0, () => this.crash(false));
  }

  #environment(start: SimStart, events: LogEvents): Environment {
    const before = this.#simLog;
    const { simLog, store } = openSimLog(start, events);
    this.#simLog = simLog;
    this.#care(start.runtime, store);
    if (before && !this.storage.tainted) checkRecovery(this, before, simLog);
    return simEnvironment(start, simLog, (transport) => {
      this.#transport = transport;
    });
  }

  /** The log thread's background work. */
  #care(runtime: SimRuntime, store: DirectLogStore): void {
    this.#simulation.events.after(CARE_MS, () => {
      if (runtime.dead) return;
      store.checkSpace();
      store.scrub();
      this.#noticeHealth();
      this.#checkClock();
      this.#care(runtime, store);
    });
  }

  /** A leader's clock keeps pace with time, whatever its wall clock does and however long its machine sleeps. */
  #checkClock(): void {
    const { raft } = this;
    if (raft?.core.role !== 'leader' || !raft.core.termCommitted || this.paused) return;
    const { clockDrift, events } = this.#simulation;
    const before = this.#clock;
    const { term } = raft.core;
    const clockMs = raft.state.clock!.read();
    this.#clock = { term, clockMs, atMs: events.nowMs, wallOffsetMs: this.#wallOffsetMs };
    if (before?.term !== term) return;
    const passedMs = events.nowMs - before.atMs;
    const gainedMs = clockMs - before.clockMs - passedMs;
    // A wall clock that is set back hides a sleep at the same time.
    const isHidden = gainedMs < 0 && this.#wallOffsetMs < before.wallOffsetMs;
    if (Math.abs(gainedMs) > CLOCK_SLACK_MS + (clockDrift + 0.002) * passedMs && !isHidden)
      this.#simulation.fail(
        new SafetyViolation(`node ${this.id}: the cluster's clock gained ${gainedMs} ms in ${passedMs} ms`),
      );
  }

  /** Once a start has read everything and the node is no longer in quarantine, its data counts as complete. */
  #noticeHealth(): void {
    if (!this.storage.tainted || this.storage.generation > 1 || this.#raft === null) return;
    if (this.#damagesAtStart !== this.storage.damages) return;
    if (this.#raft.status().quarantine === null) this.storage.tainted = false;
  }
}
