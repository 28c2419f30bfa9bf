import type { NodeId } from '../../../lib/core/types.ts';
import type { Input } from './inputs.ts';

/** Something that happens a limited number of times, at any moment. */
export interface Event {
  /** At most 3. */
  readonly times: number;
  readonly nodes: readonly NodeId[];
  /** The alternatives. */
  readonly inputs: readonly Input[];
  /** The node is also offered each tail of each other node's log. */
  readonly adopts?: true;
}

/** Takes a cluster to the state in which a search begins. */
export interface Setup {
  input(id: NodeId, input: Input): Setup;
  /** Delivers the oldest message on a link. */
  deliver(from: NodeId, to: NodeId): Setup;
  /** Completes the writes of these nodes and delivers the messages between them, until none is left. */
  settle(...ids: NodeId[]): Setup;
  /** Loses all messages. */
  drop(): Setup;
}

/**
 * The bounds of one search. At first, node 1 leads term 1, and all nodes know that its first entry is committed. Deliveries,
 * disk work and the steps of recovery are not limited.
 */
export interface Scope {
  /** Default: 1, 2 and 3. The IDs of voters and learners together are 1 to n. */
  readonly voters?: readonly NodeId[];
  readonly learners?: readonly NodeId[];
  readonly copies?: number;
  /** The nodes whose writes become durable in steps of their own. Other disks complete a write at once. */
  readonly slowDisks?: readonly NodeId[];
  /** A follower's log acknowledges writes without the core (`Persist.ack`). */
  readonly logAcks?: true;
  /** A message can overtake another. Otherwise the overtaken message is lost. */
  readonly reorders?: true;
  /** An append carries one entry. */
  readonly splitsAppends?: true;
  /** The leader waits for the ack of one append before it sends the next. Otherwise the window is unlimited. */
  readonly hasNarrowWindow?: true;
  /** A read round starts without waiting for the previous one. */
  readonly overlapsRounds?: true;
  /** The search ends where a node would clear its quarantine mark. */
  readonly keepsMark?: true;
  /** What has happened before the search begins. */
  readonly given?: (setup: Setup) => unknown;
  readonly events: readonly Event[];
  /** Too large for CI. */
  readonly isLarge?: true;
}

export function nodesOf({ voters = [1, 2, 3], learners = [] }: Scope): NodeId[] {
  return [...voters, ...learners];
}
