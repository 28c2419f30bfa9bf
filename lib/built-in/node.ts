import { type EngineOptions, RaftNode as EngineNode, startNode } from '../node/node.ts';
import type { NodeOptions } from '../node/0-base/options/node-options.ts';
import type { ReplicaOptions } from '../node/optional/replicas/replica-options.ts';
import type { ServiceStatus } from '../node/4-serve-requests/services/node-service.ts';
import type { OpenEnvironment } from '../node/start/bootstrap.ts';
import { builtInMachine } from './machine.ts';
import { SERVICES } from './services.ts';
import { startThreadNode } from './thread/thread-node.ts';
import { INTERNALS } from '../node/8-api/requests/internals.ts';

/**
 * One member of a cluster: the replicated machine, its log and its connections to the other members. It is the engine's
 * node with the built-in services, such as CRDTs, and with `builtInMachine()` as its default machine. One process can run many
 * nodes. A node listens for peers only; `startServer` adds a port for clients, and `Client.local` makes a client in the
 * same process.
 *
 * @example
 * await using node = await RaftNode.start({
 *   id: 1,
 *   cluster: ['127.0.0.1:12379', '127.0.0.1:22379', '127.0.0.1:32379'],
 *   dataDir: 'data/1',
 * });
 */
export class RaftNode extends EngineNode {
  /**
   * Opens the data directory, recovers the state and joins the cluster. Resolves once the node takes part in the
   * cluster; it may not know a leader yet.
   *
   * @throws CordwoodError `BAD_OPTION`, `DIRECTORY_LOCKED`, `WRONG_CLUSTER`, `WRONG_NODE`, `LOG_DAMAGED`,
   *   `LOG_FAILED`, `ADDRESS_IN_USE` …
   */
  static override start(
    options: Omit<NodeOptions, 'machine'> & Partial<Pick<NodeOptions, 'machine'>>,
  ): Promise<RaftNode>;
  /**
   * Starts one of several replicas that have the same settings. In a new cluster, resolves when all voters have
   * discovered each other.
   *
   * @example
   * const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir: 'data' });
   */
  static override start(options: ReplicaOptions | NodeOptions): Promise<RaftNode>;
  /** @internal For the simulator and tests: runs the node on other files and another network. */
  static override start(options: EngineOptions, open: OpenEnvironment): Promise<RaftNode>;
  static override start(
    options: ReplicaOptions | Partial<EngineOptions>,
    open?: OpenEnvironment,
  ): Promise<RaftNode> {
    if ((options as typeof options | undefined)?.thread === true) return startThreadNode(options, RaftNode);
    const defaults = { services: SERVICES, machine: builtInMachine };
    return startNode(options as EngineOptions, (driver) => new RaftNode(driver), defaults, open);
  }

  /** The status of this node's CRDTs; null if the node does not support CRDTs. */
  merged(): ServiceStatus | null {
    return this[INTERNALS].serviceStatus('merged');
  }
}
