import type { Random } from '../../core/random.ts';
import type { Message, NodeId } from '../../core/types.ts';
import type { DirectStep } from '../../log/engine/direct-log-store.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Logger } from '../../util/logger.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import type { CheckedNode, CoreChecker } from '../checks/core-checker.ts';
import type { EventQueue } from '../event-queue.ts';
import type { SimNetwork } from './sim-network.ts';
import type { SimTransport } from './sim-transport.ts';

export interface SimNodeOptions extends Omit<NodeOptions, 'runtime' | 'machine' | 'dataDir' | 'id'> {
  /** Set for a node of another cluster, which is not checked and has a state machine of its own. */
  readonly stranger?: { readonly clusterId: string; readonly machine: StateMachine };
}

/** A node as its peers see it. */
export interface SimPeer extends CheckedNode {
  /** Whether the node has ever been started; before that, it holds nothing. */
  readonly hasStarted: boolean;
  /** The transport on which it can be reached; undefined while it is down. */
  readonly listening: SimTransport | undefined;
}

/** What a simulation provides to its nodes; `Simulation` implements it. */
export interface SimWorld {
  readonly events: EventQueue;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly checker: CoreChecker;
  readonly clockDrift: number;
  /** Whether logs send acks by themselves. */
  readonly logsAck: boolean;
  node(id: NodeId): SimPeer | undefined;
  /** Returns the process that answers at the addresses of node `id`. */
  processAt(id: NodeId): SimPeer | undefined;
  makeMachine(id: NodeId): StateMachine;
  loggerOf(id: NodeId): Logger;
  /** Returns how long a step of the disk takes. */
  diskMs(id: NodeId, step: DirectStep, bytes: number): number;
  count(what: string): void;
  trace(line: string): void;
  traceMessage(from: NodeId, to: NodeId, message: Message): void;
  /** Reports that a property did not hold. */
  fail(error: Error): void;
  /** Called when the process has ended, for any reason. */
  onDown(node: SimPeer): void;
}
