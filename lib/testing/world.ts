import { Random } from '../core/random.ts';
import type { NodeId } from '../core/types.ts';
import { CoreChecker } from './checks/core-checker.ts';
import { EventQueue } from './event-queue.ts';
import { type Conditions, normalConditions } from './faults.ts';
import { cacheBytesOf, hasAckingLogs } from './scenario.ts';

export interface WorldOptions {
  /** Seed for all random choices: the same seed gives the same run. */
  readonly seed: number;
  /** Clocks run too fast or too slow by up to this share. Default 0. */
  readonly clockDrift?: number | undefined;
  /** Called with a line for every event. */
  readonly trace?: ((line: string) => void) | undefined;
}

/** What both simulators are made of: virtual time, random numbers, conditions, nodes and their checker. */
export class World<Node> {
  readonly events: EventQueue = new EventQueue();
  readonly random: Random;
  /** @internal */
  checker: CoreChecker = new CoreChecker();
  readonly conditions: Conditions = { ...normalConditions };
  readonly nodes: Node[] = [];
  readonly clockDrift: number;
  /** @internal Whether logs send acks directly. */
  readonly logsAck: boolean;
  /** @internal How much data each node keeps in memory. */
  readonly cacheBytes: number;
  readonly #trace: WorldOptions['trace'];

  constructor({ seed, clockDrift = 0, trace }: WorldOptions) {
    this.random = new Random(seed);
    this.clockDrift = clockDrift;
    this.logsAck = hasAckingLogs(seed);
    this.cacheBytes = cacheBytesOf(seed);
    this.#trace = trace;
  }

  get nowMs(): number {
    return this.events.nowMs;
  }

  get tracing(): boolean {
    return this.#trace !== undefined;
  }

  node(id: NodeId): Node | undefined {
    return this.nodes[id - 1];
  }

  trace(line: string): void {
    this.#trace?.(`${this.nowMs.toFixed(2).padStart(10)}  ${line}`);
  }
}
