import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, renameSync, statSync } from 'node:fs';
import path from 'node:path';
import { withHugePages } from '../node/huge-pages.ts';
import type { LocalNode } from '../../lib/command-line/addresses.ts';
import type { LocalFaults } from '../../lib/node/8-api/status/finding-advice.ts';
import type { NodeReport } from '../cluster/node-table.ts';
import type { FirewallRules } from '../node/peer-firewall.ts';
import {
  ADDRESSES_VARIABLE,
  FAULTS_VARIABLE,
  FIREWALL_VARIABLE,
  type FromNode,
  type ToNode,
} from '../node/supervisor.ts';
import { SUPERVISED } from '../node/environment.ts';
import { suspendProcess } from './suspend-process.ts';
import { makeDirectory } from '../../lib/log/disk/node-disk.ts';
import { inheritOwner } from '../../lib/log/disk/ownership.ts';

export interface ChildEvents {
  /** Called when the node serves clients, or has learned of another leader. */
  onLeader(leader: number | null, term: number): void;
  /** Called when the node's process has ended without a request to stop. */
  onDeath(node: ChildNode): void;
}

export interface ChildSpec {
  readonly place: LocalNode;
  /** Program and arguments that run this node. */
  readonly command: readonly string[];
  readonly logFile: string;
  /** The client addresses of all nodes, starting with node 1. */
  readonly clientAddresses: readonly string[];
}

/** When the node starts, a log larger than this is set aside (one older log is kept). */
const MAX_LOG_BYTES = 8 << 20;
/** A node that does not answer for this long is frozen, or nearly so. */
const STATUS_TIMEOUT_MS = 1_000;
/** Longer than a starting node needs to load its code on a busy host. */
const FIREWALL_TIMEOUT_MS = 15_000;
/** Longer than a node with much data to write needs to stop. */
const STOP_TIMEOUT_MS = 15_000;

/** One node of a local cluster: a process of its own, which can be started and stopped repeatedly. */
export class ChildNode {
  readonly place: LocalNode;
  /** The leader that the running node knows. */
  leader: number | null = null;
  /** How the process ended. */
  note = 'not started';
  readonly #spec: ChildSpec;
  readonly #events: ChildEvents;
  #process: ChildProcess | null = null;
  #state: NodeReport['state'] = 'down';
  #seq = 0;
  #exited: Promise<void> = Promise.resolve();
  /** The rules with which the next process starts. The running process has been sent the same rules. */
  #firewall: FirewallRules = { blockedPorts: [] };
  /** The `LocalFaults` as JSON with which the next process starts. The running process has been sent the same. */
  #faults: string | undefined;
  /** Resumes the process. Not null exactly while the node is paused. */
  #resume: (() => void) | null = null;
  /** The requests that the process has not answered yet, by sequence number. */
  readonly #waiting = new Map<number, (reply: FromNode | null) => void>();

  constructor(spec: ChildSpec, events: ChildEvents) {
    this.place = spec.place;
    this.#spec = spec;
    this.#events = events;
  }

  get running(): boolean {
    return this.#process !== null;
  }

  get state(): NodeReport['state'] {
    return this.#resume === null ? this.#state : 'paused';
  }

  get pid(): number | null {
    return this.#process?.pid ?? null;
  }

  /** Resolves when the node serves clients; rejects with a one-line reason if it ends before that. */
  start(): Promise<void> {
    if (this.#process !== null) return Promise.reject(new Error(`node ${this.place.id} is already running`));
    const [program, ...args] = this.#spec.command;
    const log = openLog(this.#spec.logFile);
    // The node gets a process group of its own, so that Ctrl-C in the terminal reaches only the supervisor, which then
    // stops the nodes.
    const child = spawn(program!, args, {
      stdio: ['ignore', log, log, 'ipc'],
      detached: true,
      windowsHide: true,
      env: {
        ...withHugePages(process.env),
        [SUPERVISED]: '1',
        [ADDRESSES_VARIABLE]: this.#spec.clientAddresses.join(),
        [FIREWALL_VARIABLE]: JSON.stringify(this.#firewall),
        [FAULTS_VARIABLE]: this.#faults,
        [`${SUPERVISED}_FROM`]: path.resolve(path.dirname(this.#spec.logFile)),
      },
    });
    closeSync(log);
    this.#process = child;
    this.#state = 'starting';
    let failure = '';
    this.#exited = endOf(child).then((how) => this.#onEnd(failure || how));
    return new Promise((resolve, reject) => {
      void this.#exited.then(() =>
        reject(new Error(`node ${this.place.id}: ${this.note} (log: ${this.#spec.logFile})`)),
      );
      child.on('message', (message: FromNode) => {
        if (message.type === 'ready') {
          if (this.#state === 'starting') this.#state = 'up';
          resolve();
        } else if (message.type === 'leader') {
          this.leader = message.leader;
          this.#events.onLeader(message.leader, message.term);
        } else if (message.type === 'failed') failure = message.message;
        else this.#waiting.get(message.seq)?.(message);
      });
    });
  }

  #onEnd(how: string): void {
    const wasAsked = this.#state === 'stopping';
    this.resume();
    this.#process = this.leader = null;
    this.#state = 'down';
    this.note = wasAsked && how !== 'killed by SIGKILL' ? 'stopped' : how;
    for (const settle of this.#waiting.values()) settle(null);
    if (!wasAsked) this.#events.onDeath(this);
  }

  /** Asks the node to stop, and kills it if it does not. */
  async stop(transfer: boolean): Promise<void> {
    if (this.#process === null) return;
    const child = this.#process;
    this.#state = 'stopping';
    this.#send({ type: 'stop', transfer });
    this.resume();
    const force = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS);
    await this.#exited;
    clearTimeout(force);
  }

  /** Kills the node with SIGKILL. Resolves when its process has exited. */
  kill(): Promise<void> {
    if (this.#process !== null) {
      this.#state = 'stopping';
      this.#process.kill('SIGKILL');
      this.resume();
    }
    return this.#exited;
  }

  pause(): void {
    if (this.#process !== null) this.#resume ??= suspendProcess(this.#process);
  }

  resume(): void {
    this.#resume?.();
    this.#resume = null;
  }

  /**
   * Sets the rules for the running process and for all later ones. Resolves to false if a node that should be responsive
   * has not confirmed them. A paused node reads them when it is resumed.
   */
  async setFirewall(rules: FirewallRules): Promise<boolean> {
    this.#firewall = rules;
    const child = this.#process;
    if (child === null) return true;
    const reply = this.#request({ type: 'firewall', seq: ++this.#seq, rules }, FIREWALL_TIMEOUT_MS);
    return this.state === 'paused' || (await reply) !== null || this.#process !== child;
  }

  setFaults(faults: LocalFaults): void {
    this.#faults = JSON.stringify(faults);
    this.#send({ type: 'faults', json: this.#faults });
  }

  async report(): Promise<NodeReport> {
    const { id, clientAddress, peerAddress } = this.place;
    const reply =
      this.state === 'up'
        ? await this.#request({ type: 'status', seq: ++this.#seq }, STATUS_TIMEOUT_MS)
        : null;
    const status = reply?.type === 'status' ? reply.status : null;
    const state = this.state === 'up' && status === null ? 'silent' : this.state;
    const note = this.#state === 'down' ? this.note : '';
    return { id, state, pid: this.pid, clientAddress, peerAddress, status, note };
  }

  /** Resolves to the node's reply, or to null after the timeout or if the process exits. */
  #request(message: ToNode & { seq: number }, timeoutMs: number): Promise<FromNode | null> {
    return new Promise((resolve) => {
      const settle = (reply: FromNode | null): void => {
        clearTimeout(timer);
        this.#waiting.delete(message.seq);
        resolve(reply);
      };
      const timer = setTimeout(() => settle(null), timeoutMs);
      this.#waiting.set(message.seq, settle);
      this.#send(message);
    });
  }

  #send(message: ToNode): void {
    // If the channel is closing, the process is ending, which 'exit' reports.
    if (this.#process?.connected === true) this.#process.send(message, () => {});
  }
}

/** Resolves to how a process has ended, or why it could not be started. */
function endOf(child: ChildProcess): Promise<string> {
  return new Promise((resolve) => {
    child.on('exit', (code, signal) =>
      resolve(signal === null ? `exited with status ${code}` : `killed by ${signal}`),
    );
    child.on('error', (error) => {
      if (child.pid === undefined) resolve(error.message);
    });
  });
}

function openLog(file: string): number {
  makeDirectory(path.dirname(file), 0o777);
  const size = statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  if (size > MAX_LOG_BYTES) renameSync(file, `${file}.old`);
  const fd = openSync(file, 'a', 0o600);
  inheritOwner(file);
  return fd;
}
