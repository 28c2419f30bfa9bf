import { Kind, Lane, PeerKind, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeMergedClose,
  decodeMergedProbe,
  decodeMergedReopen,
  encodeMerged,
  encodeMergedProbe,
} from '../../../../protocol/peer/peer-merged.ts';
import type { NodeId } from '../../../core/types.ts';
import { JOURNAL_DIRECTORY } from '../../../log/directory-layout.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import { namedNodes } from '../../../util/text.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { NodeService, ServiceDefinition, ServiceDeps } from './node-service.ts';
import { answerReopen } from './stays-member.ts';

const ADVICE = "start the node with the RaftNode of 'cordwood', which includes CRDTs";

/**
 * Stands in when no service of a node owns the journal. The journal's files and frames belong to the CRDTs,
 * and every node tells its peers that it knows them. So a node without CRDTs answers that it has none, and
 * does nothing that would lose those of others.
 */
export const unownedJournal: ServiceDefinition = {
  name: 'unowned-journal',
  create: (node) => new UnownedJournal(node),
};

class UnownedJournal implements NodeService {
  readonly peerFrames = {
    kinds: [
      PeerKind.mergedQuestion,
      PeerKind.mergedChanges,
      PeerKind.mergedClose,
      PeerKind.mergedClosed,
      PeerKind.mergedProbe,
      PeerKind.mergedKeys,
      PeerKind.mergedReopen,
    ],
    handle: this.#handlePeerFrame.bind(this),
  };
  readonly clientFrames = {
    kinds: [Kind.mergedWrite, Kind.mergedRead, Kind.keyedMergedWrite],
    handle: this.#refuse.bind(this),
  };
  readonly #node: ServiceDeps;
  /** Peers that have offered CRDTs to this node. */
  readonly #holders = new Set<NodeId>();

  constructor(node: ServiceDeps) {
    this.#node = node;
  }

  /** A node that ran beside its journal would leave it out of backups, and could be removed with the only copy. */
  async start(): Promise<void> {
    if (this.#node.journalFiles?.exists() !== true) return;
    const message = `the data directory has CRDTs in ${JOURNAL_DIRECTORY}/, and this node runs without them: ${ADVICE}`;
    throw new CordwoodError('INCOMPATIBLE_VERSION', message);
  }

  checkRemoval(leaving: readonly NodeId[]): void {
    const others = leaving.filter((id) => id !== this.#node.id);
    if (others.length === 0 || this.#holders.size === 0) return;
    const message =
      `${namedNodes(others)} may have CRDT changes that no other node has, and the leader runs without ` +
      'CRDTs: transfer leadership to a node with CRDTs, or use --force to discard those changes';
    throw new CordwoodError('UNSUPPORTED', message);
  }

  /** The first change may have been made while new members caught up. */
  async prepareRemoval(leaving: readonly NodeId[]): Promise<void> {
    this.checkRemoval(leaving);
  }

  findings(): Finding[] {
    if (this.#holders.size === 0) return [];
    const message = `this node runs without CRDTs, and keeps no copy of the CRDT data of ${namedNodes([...this.#holders])}: ${ADVICE}`;
    return [warning('node', 'SETUP', message)];
  }

  #handlePeerFrame(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): void {
    const { transport } = this.#node;
    if (kind === PeerKind.mergedProbe) {
      const { lane, confirms } = decodeMergedProbe(bytes, start, end);
      if (!confirms)
        transport.send(from, Lane.control, peerFrame(encodeMergedProbe, { lane, confirms: true }));
    } else if (kind === PeerKind.mergedClose) {
      if (decodeMergedClose(bytes, start, end) > 0)
        transport.send(from, Lane.control, peerFrame(encodeMerged, PeerKind.mergedClosed, []));
    } else if (kind === PeerKind.mergedReopen) {
      const { isGranted, requestId } = decodeMergedReopen(bytes, start, end);
      if (!isGranted) void answerReopen(this.#node, from, requestId);
    } else this.#holders.add(from);
    transport.flush();
  }

  #refuse(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, replies } = this.#node;
    replies.refuseRun(bytes, start, end, sink, Status.unsupported, `this node runs without CRDTs: ${ADVICE}`);
    if (loop.stopped) replies.flush();
    else loop.wake();
  }
}
