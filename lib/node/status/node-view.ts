import type { MergedStatus } from '../merged/merged-status.ts';
import type { LeaderWatch } from '../members/leader-watch.ts';
import { membersOf, type MembersView, type MembersViewParts } from '../members/members-view.ts';
import type { Membership } from '../members/membership.ts';
import type { Newcomers } from '../auto-id/newcomers.ts';
import type { Barred } from '../peers/peer-registry.ts';
import { explain, type ExplainedNode, type Explanation } from './explain.ts';
import type { Finding } from '../../util/finding.ts';
import { metricsOf, type MetricsParts, type NodeMetrics } from './metrics.ts';
import { statusOf, type NodeStatus, type StatusParts } from './status.ts';
import { whyNoLeader } from './why-no-leader.ts';

export interface NodeViewParts {
  /** The parts of the node that are reported on. */
  readonly node: StatusParts & MetricsParts & MembersViewParts & ExplainedNode;
  readonly clusterId: string;
  readonly startedMs: number;
  readonly registry: { readonly barred: Barred | null };
  readonly newcomers: Pick<Newcomers, 'waiting'>;
  readonly membership: Membership;
  readonly leaderWatch: LeaderWatch;
  /** Returns the merged data; null if there can be none. */
  readonly merged: () => MergedStatus | null;
  /** Why the node stopped by itself; null if it has not. */
  readonly failure: () => Error | null;
  /** The certificates for connections with other nodes, if there are any. */
  readonly certificates?:
    { readonly current: { readonly validTo: number; readonly overdueAt: number } } | undefined;
}

/** Reports the state of a node: to the program that embeds it, to clients and to the `cordwood` command. */
export class NodeView {
  readonly #parts: NodeViewParts;
  readonly #sources = new Set<() => readonly Finding[]>();

  constructor(parts: NodeViewParts) {
    this.#parts = parts;
  }

  status(): NodeStatus {
    const { node, clusterId, startedMs, registry, leaderWatch } = this.#parts;
    const { leader } = leaderWatch;
    const status = statusOf(node, clusterId, leader, node.loop.now - startedMs, registry.barred);
    return { ...status, whyNoLeader: leader === null ? this.whyNoLeader() : null };
  }

  metrics(): NodeMetrics {
    const { node, leaderWatch, certificates } = this.#parts;
    const merged = this.#parts.merged();
    const metrics = {
      ...metricsOf(node, this.status(), leaderWatch.changes),
      ...(merged === null || merged.names === 0 ? {} : { merged }),
    };
    return certificates === undefined
      ? metrics
      : {
          ...metrics,
          certificateValidTo: certificates.current.validTo,
          certificateOverdueAt: certificates.current.overdueAt,
        };
  }

  members(): MembersView {
    const { node, clusterId, newcomers } = this.#parts;
    return membersOf(node, clusterId, newcomers.waiting);
  }

  explain(): Explanation {
    const { node, membership, registry, failure } = this.#parts;
    const added = [...this.#sources].flatMap((source) => source());
    return explain({ node, membership, barred: registry.barred, failure: failure(), added });
  }

  addFindings(source: () => readonly Finding[]): () => void {
    this.#sources.add(source);
    return () => this.#sources.delete(source);
  }

  /** Returns why calls that need a leader fail; null if there is one and this node reaches it. */
  whyNoLeader(): string | null {
    return whyNoLeader(this.#parts.node, this.#parts.registry.barred);
  }
}
