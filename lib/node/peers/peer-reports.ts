import type { PeerReport, WorkPhase } from '../../../protocol/peer/peer-report.ts';
import type { NodeId } from '../../core/types.ts';

/** The last reports of the other nodes: their disk space, and whether they are well. */
export class PeerReports {
  /** The hash of this node's client identities, which it reports to the others: see `PeerReport.identities`. */
  ownIdentities = 0;
  /** See `PeerReport.work`. */
  ownWork: WorkPhase | undefined;
  readonly #reports = new Map<NodeId, PeerReport>();
  #someLow = false;
  #fullOfData: readonly NodeId[] = [];

  of(id: NodeId): PeerReport | undefined {
    return this.#reports.get(id);
  }

  all(): Iterable<[NodeId, PeerReport]> {
    return this.#reports;
  }

  /** Whether any node has reported that its disk is nearly full. */
  get someLow(): boolean {
    return this.#someLow;
  }

  /** The nodes that have reported that their memory is full. */
  get fullOfData(): readonly NodeId[] {
    return this.#fullOfData;
  }

  record(from: NodeId, report: PeerReport): void {
    this.#reports.set(from, report);
    this.#someLow = [...this.#reports.values()].some((r) => r.low);
    this.#fullOfData = [...this.#reports.keys()].filter((id) => this.of(id)!.memoryFull === true);
  }
}
