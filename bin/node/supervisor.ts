import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { whenUnshared } from '../../lib/log/disk/sharing.ts';
import type { Requests } from '../../lib/node/8-api/requests/requests.ts';
import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';
import { SUPERVISED } from './environment.ts';
import { type FirewallRules, PeerFirewall } from './peer-firewall.ts';
import { inheritOwner } from '../../lib/log/disk/ownership.ts';

/** The variable with a supervised node's first `FirewallRules`. A message could arrive after the node's first dial. */
export const FIREWALL_VARIABLE: string = `${SUPERVISED}_FIREWALL`;
/** The variable with the comma-separated client addresses of all supervised nodes. */
export const ADDRESSES_VARIABLE: string = `${SUPERVISED}_ADDRESSES`;
/** The variable with the current `LocalFaults` as JSON, from which the dashboard derives its advice. */
export const FAULTS_VARIABLE: string = `${SUPERVISED}_FAULTS`;

/**
 * Connects a node to the `cordwood local up` that started it: reports events and receives commands. Without a
 * supervisor, all methods do nothing.
 */
export class Supervisor {
  readonly #supervised: boolean;
  /** Null unless `local up` started this process. */
  readonly #firewall: PeerFirewall | null;
  #node: Requests | null = null;
  #stop: (reason: string, transfer: boolean) => void = () => {};

  constructor() {
    // An open channel proves nothing, because many parents have one to their children: PM2, nodemon, and `fork`.
    this.#supervised = process.send !== undefined && process.env[SUPERVISED] !== undefined;
    const rules = this.#supervised ? process.env[FIREWALL_VARIABLE] : undefined;
    this.#firewall = rules === undefined ? null : new PeerFirewall(JSON.parse(rules) as FirewallRules);
  }

  /** The client addresses of the local cluster, starting with node 1. */
  get clientAddresses(): string[] | undefined {
    return this.#supervised ? process.env[ADDRESSES_VARIABLE]?.split(',') : undefined;
  }

  /** Called when the node is up. */
  attach(node: Requests): void {
    if (!this.#supervised) return;
    this.#node = node;
    const tellLeader = (leader: Requests['leader']): void =>
      this.#tell({ type: 'leader', leader: leader?.id ?? null, term: node.status().term });
    node.onLeader(tellLeader);
    this.#tell({ type: 'ready' });
    tellLeader(node.leader);
  }

  onStop(stop: (reason: string, transfer: boolean) => void): void {
    if (!this.#supervised) return;
    this.#stop = stop;
    process.on('message', this.#onMessage);
    // If the supervisor was killed, its nodes must not keep running.
    const orphaned = (): void => stop('the supervisor is gone', false);
    if (process.connected) process.once('disconnect', orphaned);
    else orphaned();
  }

  failed(message: string): void {
    this.#tell({ type: 'failed', message });
  }

  /** Stops everything here from keeping the process alive. */
  detach(): void {
    if (!this.#supervised) {
      // A channel to another parent must not be closed here, but in a worker of node:cluster it would keep the process
      // alive.
      process.channel?.unref();
      return;
    }
    process.off('message', this.#onMessage);
    process.removeAllListeners('disconnect');
    if (process.connected) process.disconnect!();
  }

  readonly #onMessage = (message: ToNode): void => {
    if (message.type === 'stop') this.#stop('asked to', message.transfer);
    else if (message.type === 'faults') process.env[FAULTS_VARIABLE] = message.json;
    else if (message.type === 'firewall') {
      this.#firewall?.apply(message.rules);
      this.#tell({ type: 'firewall', seq: message.seq });
    } else if (this.#node !== null)
      this.#tell({ type: 'status', seq: message.seq, status: this.#node.status() });
  };

  #tell(message: FromNode): void {
    if (!this.#supervised || !process.connected) return;
    process.send!(message, undefined, {}, () => {
      // If the channel closes meanwhile, the supervisor has ended, which 'disconnect' reports.
    });
  }
}

/** Messages from the supervisor of a local cluster to a node's process. */
export type ToNode =
  | { readonly type: 'status'; readonly seq: number }
  | { readonly type: 'firewall'; readonly seq: number; readonly rules: FirewallRules }
  | { readonly type: 'faults'; readonly json: string }
  /** `transfer`: transfer leadership first. */
  | { readonly type: 'stop'; readonly transfer: boolean };

/** Messages from a node's process to its supervisor. */
export type FromNode =
  | { readonly type: 'ready' }
  | { readonly type: 'leader'; readonly leader: number | null; readonly term: number }
  | { readonly type: 'status'; readonly seq: number; readonly status: NodeStatus }
  | { readonly type: 'firewall'; readonly seq: number }
  | { readonly type: 'failed'; readonly message: string };

/** The description of a local cluster that its data directory contains. */
export interface ControlFile {
  readonly version: 1;
  /** A directory belongs to one cluster, whose size and ports do not change. */
  readonly nodes: number;
  readonly basePort: number | null;
  /** Id of the process that runs the cluster, or was the last to run it. */
  readonly pid: number;
}

export function readControlFile(dataDir: string): ControlFile | null {
  const file = path.join(dataDir, 'cluster.json');
  try {
    const value = JSON.parse(readFileSync(file, 'utf8')) as ControlFile;
    return Number.isInteger(value.nodes) ? value : null;
  } catch {
    return null;
  }
}

export function writeControlFile(dataDir: string, content: ControlFile): void {
  const file = path.join(dataDir, 'cluster.json');
  // The file is renamed into place, so that a reader finds the old or the new one, never a part of one.
  writeFileSync(`${file}.new`, `${JSON.stringify(content, null, 2)}\n`, { mode: 0o600 });
  inheritOwner(`${file}.new`);
  whenUnshared(() => renameSync(`${file}.new`, file));
}
