import { readU32 } from '../../../protocol/byte-writer.ts';
import { checkWriteFrame } from '../../../protocol/client/client-codec.ts';
import { PeerKind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { APPEND_HEADER_BYTES, decodeMessage, isMessageKind } from '../../../protocol/peer/peer-codec.ts';
import { decodeClock } from '../../../protocol/peer/peer-clock.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import {
  decodeForward,
  decodeSnapshotAck,
  decodeSnapshotBegin,
  decodeSnapshotChunk,
  FORWARD_HEADER_BYTES,
  moreReplies,
} from '../../../protocol/peer/peer-transfer.ts';
import { decodeReport } from '../../../protocol/peer/peer-report.ts';
import { decodeSummary, decodeWatch } from '../../../protocol/peer/peer-summary.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Message, NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Admin } from '../api/admin.ts';
import type { WallClocks } from '../clock/wall-clocks.ts';
import type { Admission } from '../requests/admission.ts';
import type { AnswerCheck } from '../guards/answer-check.ts';
import type { CatchUp } from '../guards/catch-up.ts';
import { RemoteSink, type Forwarder } from '../requests/forwarder.ts';
import type { NodeOverview } from '../overview/node-overview.ts';
import type { Merged } from '../merged/merged.ts';
import type { PeerReports } from '../peers/peer-reports.ts';
import type { Replies } from '../loop/replies.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';

/**
 * How far a leader exceeds its own limit for forwarded requests, because their senders cannot be held back otherwise.
 */
const FORWARD_SLACK = 2;

export interface PeerInboxParts {
  readonly core: RaftCore;
  readonly loop: TurnLoop;
  readonly transport: Transport;
  readonly admission: Admission;
  readonly forwarder: Forwarder;
  readonly replies: Replies;
  readonly reports: PeerReports;
  readonly wallClocks: WallClocks;
  readonly overview: NodeOverview;
  readonly answers: AnswerCheck;
  readonly snapshots: Snapshots;
  readonly catchUp: CatchUp;
  readonly merged: Pick<Merged, 'takePeer'>;
  readonly admin: Admin;
  readonly maxUncommittedBytes: number;
  /** Takes messages for the core. `bytes` holds the records of an append, from `recordsAt` on. */
  readonly messages: {
    receive(from: NodeId, message: Message, bytes: Uint8Array, recordsAt: number): void;
  };
}

/** Hands frames from peers to the parts that they are for. */
export class PeerInbox {
  readonly #parts: PeerInboxParts;

  constructor(parts: PeerInboxParts) {
    this.#parts = parts;
  }

  /**
   * Handles one frame.
   *
   * @throws CordwoodError `PROTOCOL_ERROR` if the connection must be closed because of the frame
   */
  take(from: NodeId, bytes: Uint8Array, start: number, end: number): void {
    const kind = peerFrameKind(bytes, start);
    if (isMessageKind(kind)) {
      const message = decodeMessage(bytes, start, end);
      this.#parts.messages.receive(from, message, bytes, start + APPEND_HEADER_BYTES);
      return;
    }
    const { admin, answers, forwarder, loop, overview, reports, snapshots } = this.#parts;
    switch (kind) {
      case PeerKind.forward:
        this.#takeForward(from, bytes, start, end);
        break;
      case PeerKind.forwardReply: {
        const token = decodeForward(bytes, start, end);
        const more = moreReplies(bytes, start);
        forwarder.replied(from, token, bytes, start + FORWARD_HEADER_BYTES, end, more);
        loop.wake();
        break;
      }
      case PeerKind.admin: {
        const token = decodeForward(bytes, start, end);
        admin.takePassed(from, token, bytes, start + FORWARD_HEADER_BYTES, end);
        break;
      }
      case PeerKind.adminReply: {
        const token = decodeForward(bytes, start, end);
        admin.relay.replied(from, token, bytes, start + FORWARD_HEADER_BYTES, end);
        loop.wake();
        break;
      }
      case PeerKind.report: {
        overview.heard(from);
        const report = decodeReport(bytes, start, end);
        reports.take(from, report);
        answers.compare(from, report);
        break;
      }
      case PeerKind.clock:
        this.#parts.wallClocks.take(from, decodeClock(bytes, start, end));
        loop.wake();
        break;
      case PeerKind.watch: {
        const watch = decodeWatch(bytes, start, end);
        overview.known.askFor(watch.beyond ?? []);
        overview.sender.watchedBy(from, watch);
        break;
      }
      case PeerKind.summary: {
        const [summary, theirNowMs] = decodeSummary(bytes, start, end);
        overview.known.take(summary, theirNowMs);
        overview.sender.passOn(summary.id, bytes, start, end);
        break;
      }
      case PeerKind.snapshotBegin: {
        const manifest = decodeSnapshotBegin(bytes, start, end);
        this.#parts.catchUp.hearOf(manifest.meta.index);
        snapshots.begin(from, manifest);
        break;
      }
      case PeerKind.snapshotChunk:
        snapshots.chunk(from, decodeSnapshotChunk(bytes, start, end), bytes, start, end);
        break;
      case PeerKind.snapshotAck:
        snapshots.acked(from, decodeSnapshotAck(bytes, start, end));
        break;
      case PeerKind.mergedQuestion:
      case PeerKind.mergedChanges:
      case PeerKind.mergedClose:
      case PeerKind.mergedProbe:
        this.#parts.merged.takePeer(from, kind, bytes, start, end);
        break;
      default:
        throw new CordwoodError('PROTOCOL_ERROR', `peer: frame of unknown kind 0x${kind.toString(16)}`);
    }
  }

  #takeForward(from: NodeId, bytes: Uint8Array, start: number, end: number): void {
    const { admission, core, loop, replies, transport } = this.#parts;
    const token = decodeForward(bytes, start, end);
    const runStart = start + FORWARD_HEADER_BYTES;
    // Whatever gets into the log reaches every replica, so the framing is checked here, whichever node sent it.
    for (let at = runStart; at < end;) {
      const next = at + 4 <= end ? at + readU32(bytes, at) + 4 : Infinity;
      if (next > end || checkWriteFrame(bytes, at, next) !== Status.ok) {
        throw new CordwoodError('PROTOCOL_ERROR', 'peer: a forwarded run is malformed');
      }
      at = next;
    }
    const sink = new RemoteSink(transport, from, token);
    const limit = FORWARD_SLACK * this.#parts.maxUncommittedBytes;
    if (core.role !== 'leader') {
      // Do not pass the run on a second time: two nodes that take each other for the leader would pass it back and
      // forth forever.
      replies.refuseRun(bytes, runStart, end, sink, Status.noLeader, 'the node asked does not lead');
      loop.wake();
    } else if (admission.uncommittedBytes > limit) {
      replies.refuseRun(bytes, runStart, end, sink, Status.busy, 'too many requests are in flight');
      loop.wake();
    } else {
      admission.submit(bytes, runStart, end, sink);
    }
  }
}
