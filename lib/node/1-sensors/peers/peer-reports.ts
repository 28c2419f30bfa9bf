import type { PeerReport, WorkPhase } from '../../../../protocol/peer/peer-report.ts';
import type { NodeId } from '../../../core/types.ts';

/** The last reports of the other nodes: their disk space, and whether they are well. */
export class PeerReports {
  /** The hash of this node's client identities, which it reports to the others: see `PeerReport.identities`. */
  ownIdentities = 0;
  /** See `PeerReport.work`. */
  ownWork: WorkPhase | undefined;
  /** See `PeerReport.stopping`. */
  ownStopping = false;
  /** See `PeerRoom.volumeId`. */
  readonly ownVolumeId: number;
  readonly #reports = new Map<NodeId, PeerReport>();
  #someLow = false;
  #someStopping = false;
  #someRefuseCaches = false;
  #fullOfData: readonly NodeId[] = [];

  constructor(ownVolumeId = 0) {
    this.ownVolumeId = ownVolumeId;
  }

  of(id: NodeId): PeerReport | undefined {
    return this.#reports.get(id);
  }

  /** False if the node has given up its state. Two such nodes would pass leadership back and forth. */
  hasState(id: NodeId): boolean {
    const report = this.of(id);
    return report?.unwell !== true || report.checkIndex > 0;
  }

  all(): Iterable<[NodeId, PeerReport]> {
    return this.#reports;
  }

  /** Whether any node has reported that its disk is nearly full. */
  get someLow(): boolean {
    return this.#someLow;
  }

  /** Whether any node has announced its stop, and has not reported since. */
  get someStopping(): boolean {
    return this.#someStopping;
  }

  /** The nodes that have reported that their memory is full. */
  get fullOfData(): readonly NodeId[] {
    return this.#fullOfData;
  }

  /** Whether any node has reported that it has no disk space or memory for caches. */
  get someRefuseCaches(): boolean {
    return this.#someRefuseCaches;
  }

  /** Counts the other members on this node's volume. A member that is down counts too, because it has to catch up. */
  countOnOwnVolume(members: readonly { readonly id: NodeId }[]): number {
    if (this.ownVolumeId === 0) return 0;
    let count = 0;
    for (const { id } of members) if (this.of(id)?.room.volumeId === this.ownVolumeId) count++;
    return count;
  }

  record(from: NodeId, report: PeerReport): void {
    this.#reports.set(from, report);
    this.#someLow = [...this.#reports.values()].some((r) => r.low);
    this.#someStopping = [...this.#reports.values()].some((r) => r.stopping === true);
    this.#someRefuseCaches = [...this.#reports.values()].some(
      ({ room }) => room.diskRefusesCaches || room.memoryRefusesCaches,
    );
    this.#fullOfData = [...this.#reports.keys()].filter((id) => this.of(id)!.memoryFull === true);
  }
}
