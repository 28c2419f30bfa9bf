import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ChildNode } from './child-node.ts';
import type { LocalNode } from '../../lib/command-line/addresses.ts';
import type { NodeReport } from '../cluster/node-table.ts';
import type { ControlReply, ControlRequest } from './control.ts';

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
const LOOK_MS = 10;

/** A cluster on this host: each node is a child process of this one. */
export class LocalCluster {
  readonly #nodes: readonly ChildNode[];
  readonly #say: (line: string) => void;
  #leader: number | null = null;
  #term = 0;
  #ending = false;
  #down: Promise<void> | null = null;
  #onDown: () => void = () => {};
  /** Resolves when `down` has stopped all nodes. */
  readonly ended: Promise<void>;

  constructor(options: LocalClusterOptions) {
    this.#say = options.say;
    this.ended = new Promise((resolve) => (this.#onDown = resolve));
    const peers = options.nodes.map((node) => `http://${node.peerAddress}`).join(',');
    const events = {
      onLeader: (leader: number | null, term: number) => this.#onLeader(leader, term),
      onDeath: ({ place: { id }, note }: ChildNode) => {
        if (!this.#ending)
          this.#say(`node ${id} is down: ${note}. Start it again with: ${options.startCommand(id)}`);
      },
    };
    this.#nodes = options.nodes.map((place) => {
      const dataDir = path.join(options.dataDir, String(place.id));
      const own = ['--id', place.id, '--cluster', peers, '--port', place.clientPort, '--data', dataDir];
      const command = [...options.program, ...own.map(String), ...options.nodeArgs];
      const logFile = path.join(options.dataDir, `${place.id}.log`);
      return new ChildNode({ place, command, logFile }, events);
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
    while (!this.#ending && !holds() && performance.now() < endMs) await sleep(LOOK_MS);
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
    for (const node of this.#nodes) node.kill();
  }

  /** Carries out a command from another terminal. */
  async handle(request: ControlRequest): Promise<ControlReply> {
    switch (request.command) {
      case 'status':
        return { ok: true, message: '', nodes: await this.reports() };
      case 'down':
        await this.down();
        return { ok: true, message: 'all nodes are stopped' };
      case 'stop':
      case 'start':
      case 'restart': {
        const node = this.#nodes.find(({ place }) => place.id === request.id);
        if (node === undefined)
          return refuse(`node ${request.id} does not exist: the nodes are 1 to ${this.#nodes.length}`);
        if (this.#ending) return refuse('the cluster is going down');
        return this.#change(node, request.command);
      }
      default:
        return refuse('unknown command');
    }
  }

  async #change(node: ChildNode, command: 'stop' | 'start' | 'restart'): Promise<ControlReply> {
    const { id } = node.place;
    if (command === 'start' && node.running) return refuse(`node ${id} is already running (pid ${node.pid})`);
    if (command === 'stop' && !node.running) return refuse(`node ${id} is down already`);
    if (command !== 'start' && node.running) {
      await node.stop(true);
      this.#say(`node ${id} is stopped`);
    }
    if (command === 'stop') return { ok: true, message: `node ${id} is stopped` };
    // The new node would never be stopped, and this process would not end while it has a child.
    if (this.#ending) return refuse('the cluster is going down');
    await node.start();
    this.#say(`node ${id} is up (pid ${node.pid})`);
    return { ok: true, message: `node ${id} is up (pid ${node.pid})` };
  }

  #onLeader(leader: number | null, term: number): void {
    if (term < this.#term || leader === null) return;
    const changed = leader !== this.#leader || term !== this.#term;
    this.#leader = leader;
    this.#term = term;
    if (changed && !this.#ending) this.#say(`node ${leader} leads (term ${term})`);
  }
}

function refuse(message: string): ControlReply {
  return { ok: false, message };
}
