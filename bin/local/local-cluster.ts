import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ChildNode } from './child-node.ts';
import type { LocalNode } from '../../lib/command-line/addresses.ts';
import type { NodeReport } from '../cluster/node-table.ts';
import type { ControlReply, ControlRequest, NodeCommand } from './control.ts';
import { describePartition, type Partition, partitionProblem } from './partition.ts';

export interface LocalClusterOptions {
  readonly nodes: readonly LocalNode[];
  readonly dataDir: string;
  /** Program and first arguments that run a node: this command itself. */
  readonly program: readonly string[];
  /** Arguments for every node besides its own. */
  readonly nodeArgs: readonly string[];
  /** Returns the command that starts a node again, for messages. */
  readonly startCommand: (id: number) => string;
  /** Called with one line for each event that a user should see. */
  readonly say: (line: string) => void;
}

/** Followers learn of a new leader within a round trip; if one takes longer than this, something is wrong with it. */
const FOLLOWERS_WAIT_MS = 2_000;
const POLL_MS = 10;
const SHUTTING_DOWN = 'the cluster is shutting down';

/** A cluster on this host: each node is a child process of this one. */
export class LocalCluster {
  readonly #nodes: readonly ChildNode[];
  readonly #say: (line: string) => void;
  #leader: number | null = null;
  #term = 0;
  /** Null while all nodes can reach each other. Otherwise every node is in exactly one group. */
  #partition: Partition | null = null;
  #ending = false;
  #down: Promise<void> | null = null;
  #onDown: () => void = () => {};
  /** Resolves when `down` has stopped all nodes. */
  readonly ended: Promise<void>;
  /** Resolves to the node ID and the reason when the first node exits without a request to stop. */
  readonly firstDeath: Promise<string>;

  constructor(options: LocalClusterOptions) {
    this.#say = options.say;
    this.ended = new Promise((resolve) => (this.#onDown = resolve));
    let reportDeath: (description: string) => void;
    this.firstDeath = new Promise((resolve) => (reportDeath = resolve));
    const peers = options.nodes.map((node) => `http://${node.peerAddress}`).join(',');
    const clientAddresses = options.nodes.map((node) => node.clientAddress);
    const events = {
      onLeader: (leader: number | null, term: number) => this.#onLeader(leader, term),
      onDeath: ({ place: { id }, note }: ChildNode) => {
        reportDeath(`node ${id}: ${note}`);
        this.#publishFaults();
        if (!this.#ending)
          this.#say(`node ${id} is down: ${note}. Start it again with: ${options.startCommand(id)}`);
      },
    };
    this.#nodes = options.nodes.map((place) => {
      const dataDir = path.join(options.dataDir, String(place.id));
      const own = ['--id', place.id, '--cluster', peers, '--port', place.clientPort, '--data', dataDir];
      const command = [...options.program, ...own.map(String), ...options.nodeArgs];
      const logFile = path.join(options.dataDir, `${place.id}.log`);
      return new ChildNode({ place, command, logFile, clientAddresses }, events);
    });
  }

  /** Starts every node. If one of them cannot start, stops the others and rejects. */
  async up(): Promise<void> {
    // Another terminal may have asked for `down` already, and nobody would stop these nodes.
    if (this.#down !== null) return;
    // If a start throws, the other nodes must still be stopped, so `async` turns the error into a rejection.
    const results = await Promise.allSettled(this.#nodes.map(async (node) => node.start()));
    const failed = results.find((result) => result.status === 'rejected');
    // A node that was told to stop before it was ready has not failed.
    if (failed === undefined || this.#ending) return;
    await this.down();
    throw failed.reason;
  }

  /**
   * Resolves to whether there is a leader: as soon as every running node follows it, shortly after the first node does,
   * or when the time is over. Null if the cluster is being stopped, so that there is no point in waiting.
   */
  async leaderKnown(withinMs: number): Promise<boolean | null> {
    const follows = (node: ChildNode): boolean => !node.running || node.leader === this.#leader;
    await this.#until(() => this.#leader !== null, withinMs);
    if (this.#leader !== null) await this.#until(() => this.#nodes.every(follows), FOLLOWERS_WAIT_MS);
    return this.#ending ? null : this.#leader !== null;
  }

  /** Resolves when `holds` returns true, after `withinMs`, or when the cluster is being stopped. */
  async #until(holds: () => boolean, withinMs: number): Promise<void> {
    const endMs = performance.now() + withinMs;
    while (!this.#ending && !holds() && performance.now() < endMs) await sleep(POLL_MS);
  }

  reports(): Promise<NodeReport[]> {
    return Promise.all(this.#nodes.map((node) => node.report()));
  }

  /** Stops every node. Leadership is not transferred, because no node is left to take it over. */
  down(): Promise<void> {
    this.#ending = true;
    this.#down ??= Promise.all(this.#nodes.map((node) => node.stop(false))).then(() => this.#onDown());
    return this.#down;
  }

  /** Kills every node at once. */
  kill(): void {
    this.#ending = true;
    for (const node of this.#nodes) void node.kill();
  }

  /** Executes a command from another terminal. */
  async handle(request: ControlRequest): Promise<ControlReply> {
    switch (request.command) {
      case 'status': {
        const reply = { ok: true, message: '', nodes: await this.reports() };
        return this.#partition === null ? reply : { ...reply, partition: this.#partition };
      }
      case 'down':
        await this.down();
        return { ok: true, message: 'all nodes are stopped' };
      case 'partition': {
        const { groups = [] } = request;
        const problem = partitionProblem(groups, this.#nodes.length);
        return problem === null ? this.#setPartition(groups) : refuse(problem);
      }
      case 'heal':
        if (this.#partition === null) return { ok: true, message: 'the network is not partitioned' };
        return this.#setPartition(null);
      case 'stop':
      case 'start':
      case 'restart':
      case 'kill':
      case 'pause':
      case 'resume': {
        const node = this.#nodes.find(({ place }) => place.id === request.id);
        if (node === undefined)
          return refuse(`node ${request.id} does not exist: the nodes are 1 to ${this.#nodes.length}`);
        const problem = this.#ending ? SHUTTING_DOWN : commandProblem(node, request.command);
        return problem === null ? this.#execute(node, request.command) : refuse(problem);
      }
      default:
        return refuse('unknown command');
    }
  }

  async #execute(node: ChildNode, command: NodeCommand): Promise<ControlReply> {
    const { id } = node.place;
    switch (command) {
      case 'kill':
        await node.kill();
        return this.#announce(`node ${id} was killed`);
      case 'pause':
        node.pause();
        return this.#announce(`node ${id} is paused`);
      case 'resume':
        node.resume();
        return this.#announce(`node ${id} is running again`);
      case 'stop':
        await node.stop(true);
        return this.#announce(`node ${id} is stopped`);
      case 'restart':
        if (node.running) await this.#execute(node, 'stop');
        // The new node would never be stopped, and this process would not exit while it has a child.
        return this.#ending ? refuse(SHUTTING_DOWN) : this.#execute(node, 'start');
      case 'start':
        await node.start();
        return this.#announce(`node ${id} is up (pid ${node.pid})`);
    }
  }

  /** Replaces the current partition, or removes it. Resolves when the running nodes have cut their links. */
  async #setPartition(groups: Partition | null): Promise<ControlReply> {
    if (this.#ending) return refuse(SHUTTING_DOWN);
    this.#partition = groups;
    const groupOf = ({ place }: ChildNode): unknown => groups?.find((group) => group.includes(place.id));
    const remarks = await Promise.all(
      this.#nodes.map(async (node) => {
        const unreachable = this.#nodes.filter((other) => groupOf(other) !== groupOf(node));
        const isConfirmed = await node.setFirewall({
          blockedPorts: unreachable.map(({ place }) => place.peerPort),
          ...(unreachable.some(({ state }) => state === 'paused') ? { resetPort: node.place.peerPort } : {}),
        });
        return isConfirmed
          ? ''
          : `; node ${node.place.id} is not responding, and will apply the change later`;
      }),
    );
    const result = groups === null ? 'the partition is healed' : describePartition(groups);
    return this.#announce(result + remarks.join(''));
  }

  /** Reports a change to the nodes, in the terminal of `local up`, and to the caller. */
  #announce(message: string): ControlReply {
    this.#publishFaults();
    this.#say(message);
    return { ok: true, message };
  }

  #publishFaults(): void {
    const paused = this.#nodes.filter(({ state }) => state === 'paused').map(({ place }) => place.id);
    for (const node of this.#nodes) node.setFaults({ paused, partition: this.#partition });
  }

  #onLeader(leader: number | null, term: number): void {
    if (term < this.#term || leader === null) return;
    const changed = leader !== this.#leader || term !== this.#term;
    this.#leader = leader;
    this.#term = term;
    if (changed && !this.#ending) this.#say(`node ${leader} is the leader (term ${term})`);
  }
}

/** Explains why the node's current state does not allow the command. Returns null if it does. */
function commandProblem(
  { place: { id }, pid, running, state }: ChildNode,
  command: NodeCommand,
): string | null {
  switch (command) {
    case 'start':
      if (state === 'paused') return `node ${id} is paused; use "resume" instead of "start"`;
      return running ? `node ${id} is already running (pid ${pid})` : null;
    case 'stop':
    case 'kill':
      return running ? null : `node ${id} is already down`;
    case 'pause':
      if (process.platform === 'win32')
        return 'pausing a node requires SIGSTOP, which Windows does not have; use "kill" or "partition" instead';
      if (state === 'paused') return `node ${id} is already paused`;
      return state === 'up' ? null : `node ${id} cannot be paused because it is ${state}`;
    case 'resume':
      if (!running) return `node ${id} is down; use "start" instead of "resume"`;
      return state === 'paused' ? null : `node ${id} is not paused`;
    case 'restart':
      return null;
  }
}

function refuse(message: string): ControlReply {
  return { ok: false, message };
}
