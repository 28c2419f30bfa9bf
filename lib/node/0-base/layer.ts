import type { NodeId } from '../../core/types.ts';
import { Holds } from './holds/holds.ts';
import { Replies } from './loop/replies.ts';
import { TurnLoop } from './loop/turn-loop.ts';
import type { NodeFailure } from './node-failure.ts';
import { type Introduce, withinCluster } from './peers/introduce.ts';
import { RaftTimeline } from './loop/raft-timeline.ts';
import type { Components } from './hooks/components.ts';
import { HOLD_ORDER } from './holds/hold-order.ts';
import { Foundation } from './foundation.ts';

/** What every component may use: the turn loop, the holds and the replies. */
export abstract class BaseLayer extends Foundation {
  readonly failed = (error: Error): void => this.onFailure(error);
  readonly wake = (): void => this.loop.wake();
  readonly loop: TurnLoop = new TurnLoop(this);
  readonly replies: Replies = new Replies(this.id);
  readonly holds: Holds = new Holds(HOLD_ORDER);
  readonly timeline: RaftTimeline = new RaftTimeline(this);
  readonly askMember: Introduce = withinCluster(this.cluster, this.introduce);
  readonly connected: ReadonlySet<NodeId> = this.registry.connected;

  /** Stops the node. */
  abstract onFailure(error: Error): void;
  abstract readonly failure: NodeFailure | null;
  /** Calls the hooks of all layers. Not for constructors: it is built last. */
  abstract readonly components: Components;
}
