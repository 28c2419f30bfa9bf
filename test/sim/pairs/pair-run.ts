import assert from 'node:assert/strict';
import timers from 'node:timers';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { touchEveryApi } from './apis.ts';
import { isNodeFailure } from './node-failure.ts';
import { defaultSessionLimits } from '../../../lib/machine/sessions/session-table.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { Deployment, type DeploymentOptions } from './deployment.ts';
import { type Costs, Program, type ProgramDeps } from './program.ts';
import type { Workload, WorkloadRun } from './workload.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Something that happens in the life of a cluster. */
export interface ClusterEvent extends Costs {
  readonly name: string;
  /** It is over within seconds. */
  readonly isBrief?: boolean;
  /** The event starts the programs itself. Otherwise they are at work when it begins. */
  readonly startsPrograms?: boolean;
  /** The nodes ship a continuous backup. */
  readonly hasBackup?: boolean;
  /** The nodes have an `--auth` file, and programs log in. */
  readonly hasAuth?: boolean;
  /** Default: so little that a busy node takes several snapshots a second. */
  readonly snapshotLogBytes?: number;
  /** The features of the release that the nodes run at first. Default: those of this version. */
  readonly features?: readonly string[];
  /** The programs that are at work when it begins run in the processes of nodes, with local clients. */
  readonly embedsPrograms?: boolean;
  /** Resolves when it is over, and nothing keeps the cluster from recovering. */
  happen(deployment: Deployment, run: PairRun): Promise<void>;
}

export interface Pair {
  readonly workload: Workload;
  readonly event: ClusterEvent;
}

const REPLICAS = 2;
/** Time in which nodes and clients notice that an event is over. Calls that begin later must succeed. */
const RECOVERY_MS = 3000;
/** Long enough for a lease of 30 s to run out, and for BullMQ to look for stalled jobs twice. */
const PATIENCE_MS = 150_000;
/** What a machine may keep when all data has been deleted, beyond what an empty one has. */
const RESIDUE_BYTES = 1024;
/** And for each second, up to a limit that no run reaches: queues keep a table of the times at which jobs were pushed. */
const RESIDUE_BYTES_PER_S = 16;

let loaded: Promise<void> | undefined;
/** The size of the snapshot of a machine whose parts are active and empty; known once `loaded` has resolved. */
let emptyMachineBytes = 0;

/** One workload meets one event. */
export class PairRun implements ProgramDeps {
  readonly deployment: Deployment;
  readonly costs: ClusterEvent;
  programs: Program[] = [];
  isQuiet = false;
  readonly #workload: WorkloadRun;
  readonly #goal: number;
  #steps = 0;
  #started = 0;
  #disturbed = { fromMs: Infinity, toMs: Infinity };

  constructor(deployment: Deployment, workload: Workload, event: ClusterEvent) {
    this.deployment = deployment;
    this.costs = event;
    this.#workload = workload.create();
    deployment.onStart = (node) => this.#workload.besideNode?.(node);
    this.#goal = workload.steps ?? 10;
  }

  /** Starts programs in place of those that were killed. */
  startPrograms(): void {
    this.programs = this.programs.filter(({ endpoint }) => !endpoint.runtime.dead);
    while (this.programs.length < REPLICAS) {
      const isEmbedded = this.costs.embedsPrograms === true && this.#started < REPLICAS;
      const host = isEmbedded ? this.deployment.nodes[this.#started] : undefined;
      this.programs.push(new Program(this, `p${++this.#started}`, (own) => this.#workload.main(own), host));
    }
  }

  /** Lets a long time pass. Programs are busy only at its beginning and its end. */
  async hold(ms: number): Promise<void> {
    await this.deployment.sleep(500);
    this.isQuiet = true;
    await this.deployment.sleep(ms - 2000);
    this.isQuiet = false;
    await this.deployment.sleep(1500);
  }

  get eventBeganMs(): number {
    return this.#disturbed.fromMs;
  }

  get eventEndedMs(): number {
    return this.#disturbed.toMs;
  }

  progress(): void {
    this.#steps++;
  }

  excuse(error: unknown, sinceMs: number): void {
    const { fromMs, toMs } = this.#disturbed;
    const { errors = [], losesNodes = false, closesConnections = false } = this.costs;
    const mayLose = (code: string): boolean =>
      losesNodes || (closesConnections && code === 'CONNECTION_LOST');
    const isExpected =
      CordwoodError.is(error) &&
      (errors.includes(error.code) || (mayLose(error.code) && isNodeFailure(error)));
    if (isExpected && this.deployment.simulation.nowMs >= fromMs && sinceMs <= toMs) return;
    if (!CordwoodError.is(error)) throw error;
    const when = isExpected ? 'while nothing was wrong' : 'which this event does not explain';
    throw new Error(`a call has failed with ${error.code}, ${when}: ${error.message}`, { cause: error });
  }

  async script(): Promise<void> {
    const { deployment, costs: event } = this;
    const { simulation } = deployment;
    if (event.startsPrograms !== true) {
      await deployment.ready();
      this.startPrograms();
      await this.#makeProgress('before the event');
      await deployment.sleep(deployment.rng.between(0, 500));
    }
    simulation.trace(`the event begins: ${event.name}`);
    this.#disturbed.fromMs = simulation.nowMs;
    await event.happen(deployment, this);
    await deployment.ready();
    simulation.trace('the event is over');
    this.#disturbed.toMs = simulation.nowMs + RECOVERY_MS;
    await this.hold(RECOVERY_MS);
    await this.#makeProgress('after the event');
    this.isQuiet = true;
    for (const program of this.programs) program.stop();
    for (const program of this.programs) await program.ended(PATIENCE_MS);
    await new Program(this, 'verify', (own) => this.#workload.verify(own)).ended(2 * PATIENCE_MS);
    await this.#checkNodes();
  }

  async #makeProgress(when: string): Promise<void> {
    const goal = this.#steps + this.#goal;
    await this.deployment.until(`work ${when}`, () => this.#steps >= goal, PATIENCE_MS);
  }

  /** All nodes must have the same state, and hold on to nothing. */
  async #checkNodes(): Promise<void> {
    const { deployment } = this;
    const leader = await deployment.ready();
    const states = deployment.nodes.map((node) => node.raft![INTERNALS].state);
    await deployment.until('equal logs', () =>
      states.every(({ appliedIndex }) => appliedIndex === leader.core.lastIndex),
    );
    assert.equal(new Set(states.map((state) => state.hash())).size, 1, 'the states of the nodes differ');
    const residue = snapshotBytes(leader.raft![INTERNALS].state.machine) - emptyMachineBytes;
    const allowed = RESIDUE_BYTES + (RESIDUE_BYTES_PER_S * deployment.simulation.nowMs) / 1000;
    assert(residue <= allowed, `all data was deleted, and the machine still holds ${residue} bytes`);
    for (const { id, raft } of deployment.nodes)
      assert.equal(raft!.metrics().queuedBytes, 0, `node ${id} still holds requests`);
  }
}

function snapshotBytes(machine: StateMachine): number {
  const view = machine.snapshot();
  let bytes = 0;
  for (const { length } of view.chunks()) bytes += length;
  view.release();
  return bytes;
}

/** Runs one pair. The same seed gives the same run. Resolves to the virtual time that it took. */
export async function runPair(
  { workload, event }: Pair,
  seed: number,
  { trace }: Pick<DeploymentOptions, 'trace'> = {},
): Promise<number> {
  await (loaded ??= loadServer());
  const usualLimits = { ...defaultSessionLimits };
  Object.assign(defaultSessionLimits, workload.sessionLimits);
  const deployment = new Deployment({
    seed,
    trace,
    machine: workload.machine,
    features: event.features,
    hasAuth: event.hasAuth,
    snapshotLogBytes: event.snapshotLogBytes,
    snapshotMs: workload.snapshotMs,
    backupStore: event.hasBackup === true || workload.hasBackup === true ? new MemoryStore() : undefined,
  });
  const { simulation } = deployment;
  Object.assign(simulation.conditions, workload.conditions);
  try {
    await deployment.run(() => new PairRun(deployment, workload, event).script());
    return simulation.nowMs;
  } catch (cause) {
    const where = `seed ${seed} at ${simulation.nowMs.toFixed(2)} ms, ${workload.name} × ${event.name}`;
    throw new Error(`${where}: ${messageOf(cause)}`, { cause });
  } finally {
    Object.assign(defaultSessionLimits, usualLimits);
  }
}

/** A server loads most of its modules when it needs them. That takes real time, which no run may depend on. */
export async function loadServer(): Promise<void> {
  const { setTimeout: realTimeout } = timers;
  const deployment = new Deployment({ seed: 1 });
  const script = async (): Promise<void> => {
    const leader = await deployment.ready();
    await deployment.within(deployment.newProcess().runtime, () => touchEveryApi(deployment.addresses));
    emptyMachineBytes = snapshotBytes(leader.raft![INTERNALS].state.machine);
  };
  await deployment.run(script, () => new Promise((resolve) => realTimeout(resolve, 5)));
}
