import { checkWriteFrame } from '../../../protocol/client/client-codec.ts';
import { frameEnd, LENGTH_BYTES } from '../../../protocol/client/write-frame.ts';
import { Lane, PeerKind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { APPEND_HEADER_BYTES, decodeMessage, isMessageKind } from '../../../protocol/peer/peer-codec.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { decodeReport } from '../../../protocol/peer/peer-report.ts';
import {
  decodeForward,
  decodeSnapshotBegin,
  FORWARD_HEADER_BYTES,
  moreReplies,
} from '../../../protocol/peer/peer-transfer.ts';
import { hasDamagedLog } from '../../core/recovery/quarantine.ts';
import type { AppendAck, Message, NodeId } from '../../core/types.ts';
import { isTrimKeys } from '../../machine/sessions/keys/trim-frame.ts';
import { isReceipt } from '../../machine/sessions/receipt.ts';
import type { TransportEvents } from '../../transport/transport.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import { refusalOfLeader, refusalOfRecords } from './older-leader.ts';
import { RemoteSink } from '../4-serve-requests/forwarding/forwarder.ts';
import { ReplyOutbox } from '../4-serve-requests/forwarding/reply-outbox.ts';
import type { Driver } from './driver.ts';
import { isDiscard } from '../../machine/sessions/discard-frame.ts';
import { ANY_CAUSE, Cause, type Causes } from '../0-base/loop/cause.ts';

const connectChannel = eventChannel('cordwood:peer:connect');
const disconnectChannel = eventChannel('cordwood:peer:disconnect');

/**
 * How far a leader exceeds its own limit for forwarded requests, because their senders cannot be held back otherwise.
 */
const FORWARD_SLACK = 2;
/** The messages of ordinary reads and writes. Any other concerns all components. */
const CAUSES: ReadonlyMap<Message['kind'], Causes> = new Map([
  ['append', Cause.log],
  ['appendAck', Cause.log],
  ['readRequest', Cause.read],
  ['readResponse', Cause.read],
  ['heartbeat', Cause.read],
  ['heartbeatAck', Cause.read],
]);

/** Reacts to what happens on the connections with the other members, and hands their frames to the parts they are for. */
export class PeerEvents implements TransportEvents {
  readonly #driver: Driver;
  readonly #outbox: ReplyOutbox;

  constructor(driver: Driver) {
    this.#driver = driver;
    this.#outbox = new ReplyOutbox(driver);
  }

  onFrame(peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void {
    const { loop, deadConnections, links } = this.#driver;
    if (loop.stopped) return;
    links.of(peer)?.heard(lane);
    if (lane === Lane.bulk) this.#driver.receiver.heardBulk(peer);
    // A peer keeps asking about its own link even if nothing from this node reaches it.
    if (peerFrameKind(bytes, start) !== PeerKind.linkStatus) deadConnections.heard(peer, lane);
    try {
      this.#dispatch(peer, lane, bytes, start, end);
    } catch (error) {
      if (CordwoodError.is(error)) throw error;
      // A violated invariant must end the node in order, not the process around it.
      this.#driver.failed(error as Error);
    }
  }

  onUp(peer: NodeId, lane: Lane): void {
    if (lane === Lane.messages) return;
    const { id, components, core, deadConnections, leaderWatch, loop, registry, transfers } = this.#driver;
    loop.wake();
    if (lane === Lane.control) {
      deadConnections.connected(peer, loop.now);
      registry.connected.add(peer);
      if (connectChannel.hasSubscribers) connectChannel.publish({ node: id, peer });
      components.peerUp(peer);
      // After a restart of the whole cluster, the first nodes may already have stopped asking for votes when the others
      // start.
      core.campaignSoon();
      core.peerReached(peer);
    }
    this.#driver.links.of(peer)?.lane(lane)?.connected();
    if (lane === Lane.data) this.#outbox.sendTo(peer);
    if (lane === Lane.bulk) transfers.announce(peer);
    else this.#driver.rounds.peerUp(peer);
    // Messages sent before are certainly lost, so there is no need to wait for the next heartbeat's answer to find out.
    // The peer may also be another process with older files, while its old data lane has not been found broken yet.
    if (lane !== Lane.bulk && core.role === 'leader') core.peerLost(peer);
    // The handshake may have told this node the peer's client address.
    leaderWatch.follow();
    leaderWatch.followMembers();
  }

  onDown(peer: NodeId, lane: Lane): void {
    const { id, admin, components, core, forwarder, loop, peerSender, registry } = this.#driver;
    loop.wake();
    if (lane === Lane.control) {
      if (registry.connected.delete(peer)) {
        this.#driver.liveness.disconnected(peer);
        components.peerDown(peer);
        if (disconnectChannel.hasSubscribers) disconnectChannel.publish({ node: id, peer });
      }
      core.askingLost(peer);
    }
    this.#driver.links.of(peer)?.lane(lane)?.disconnected();
    if (lane !== Lane.data) return;
    peerSender.lost(peer);
    this.#driver.rounds.peerDown(peer);
    core.peerLost(peer);
    forwarder.lost(peer);
    admin.relay.lost(peer);
  }

  /**
   * The answer to a forwarded request or to a wait may be lost although the request was not. Without this
   * call, the client would wait until its deadline.
   */
  onRedialled(peer: NodeId, lane: Lane): void {
    const { forwarder, links, loop, transport } = this.#driver;
    const link = links.of(peer);
    if (lane === Lane.control) link?.forgetQuery();
    if (lane !== Lane.data) return;
    // This node's own connection may survive, if it is new or encrypted. Replies wait for a peer's first one (`ReplyOutbox`).
    if (link !== undefined && transport.receivedBytes(peer, lane) > 0) {
      loop.wake();
      forwarder.lost(peer);
    }
    this.#outbox.discard(peer);
    this.#driver.admin.relay.endWaits((leader) => leader === peer);
    this.#driver.rounds.peerUp(peer);
  }

  onRefused(peer: NodeId): void {
    this.#driver.loop.wake();
    this.#driver.core.leaderConnectionRefused(peer);
  }

  /** Called when this node has refused `peer`, which is 0 if the peer did not identify itself. */
  onRejected(peer: NodeId, code: string, message: string): void {
    const { id, logger, registry, telemetry } = this.#driver;
    if (code !== 'UNREACHABLE' || registry.locator?.isExcused(peer) !== true)
      logger.warn({ peer, code }, message);
    if (code === 'UNREACHABLE') return;
    const whom = peer === 0 ? 'a node' : `node ${peer}`;
    telemetry.events.add('refusal', `node ${id} refuses ${whom}: ${message}`, peer || undefined);
  }

  onTurnedAway(peer: NodeId, code: string, message: string): void {
    const { id, telemetry } = this.#driver;
    telemetry.events.add('refusal', `node ${peer} refuses node ${id}: ${message}`, peer);
    this.#driver.registry.turnedAway(peer, code, message);
    this.#driver.loop.wake();
  }

  /**
   * Handles one frame.
   *
   * @throws CordwoodError `PROTOCOL_ERROR` if the connection must be closed because of the frame
   */
  #dispatch(from: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void {
    const kind = peerFrameKind(bytes, start);
    if (isMessageKind(kind)) {
      const message = decodeMessage(bytes, start, end);
      if (message.kind === 'readRequest' && lane === Lane.data) this.#driver.links.readAskedOnDataLane(from);
      if (!this.#isFromResignedLeader(from, message))
        this.#receive(from, message, bytes, start + APPEND_HEADER_BYTES);
      return;
    }
    const { answers, components, forwarder, loop, telemetry, receiver, reports } = this.#driver;
    if (kind !== PeerKind.forward && kind !== PeerKind.forwardReply) loop.notice();
    // These frames concern several components. Any other frame has one owner, which claims it in `peerFrames`.
    switch (kind) {
      case PeerKind.forward:
        this.#handleForward(from, bytes, start, end);
        break;
      case PeerKind.forwardReply: {
        const token = decodeForward(bytes, start, end);
        const more = moreReplies(bytes, start);
        forwarder.replied(from, token, bytes, start + FORWARD_HEADER_BYTES, end, more);
        loop.wakeFor(Cause.write);
        break;
      }
      case PeerKind.report: {
        telemetry.heard(from);
        const report = decodeReport(bytes, start, end);
        reports.record(from, report);
        this.#driver.stops.heard(from, report);
        answers.compare(from, report);
        break;
      }
      case PeerKind.snapshotBegin: {
        const manifest = decodeSnapshotBegin(bytes, start, end);
        this.#driver.backlog.hearOf(manifest.meta.index);
        receiver.begin(from, manifest);
        break;
      }
      default:
        if (components.handlePeerFrame(from, kind, bytes, start, end)) break;
        throw new CordwoodError('PROTOCOL_ERROR', `peer: frame of unknown kind 0x${kind.toString(16)}`);
    }
  }

  /**
   * Whether a resignation has overtaken `message` on the other lane. Such a message is dropped. Otherwise this node would follow
   * its sender again, and refuse the pre-votes of the successors for an election timeout.
   */
  #isFromResignedLeader(from: NodeId, { kind, term }: Message): boolean {
    return (kind === 'append' || kind === 'heartbeat') && this.#driver.resignations.hasResigned(from, term);
  }

  /** Handles a message from a peer's core. `bytes` holds the records of an append, from `recordsAt` on. */
  #receive(from: NodeId, message: Message, bytes: Uint8Array, recordsAt: number): void {
    if (message.kind === 'appendAck' && this.#changesNothing(from, message)) return;
    const { backlog, core, lastEntries, log, loop, options, records, roleWatcher, space } = this.#driver;
    loop.wakeFor(CAUSES.get(message.kind) ?? ANY_CAUSE);
    // The log may have acknowledged entries to the leader without telling this node yet. They must not be treated as
    // lost.
    if (message.kind === 'refetch') log.poll();
    if (message.kind === 'append') {
      const refusal =
        refusalOfLeader(core, log.recovery.committed, from, message, this.#driver.id) ??
        refusalOfRecords(this.#driver, from, message, bytes, recordsAt);
      if (refusal !== null) {
        this.#driver.failed(refusal);
        return;
      }
      backlog.hearOf(message.commit);
      this.#driver.shortcut.noteAppend(message);
      this.#driver.dataRepair.noteAppend(from, message.last);
    }
    if (message.kind === 'append' && space.refuses(message)) {
      const isProbe = hasDamagedLog(core.state) && message.prevIndex > core.lastIndex;
      // Let a probe reach the core, which rejects it. The leader then shows whether it has the entries for
      // which the damaged log would be dropped.
      if (!isProbe) {
        core.dropDamagedLog(message.term);
        return;
      }
    }
    if (lastEntries.refuses(message) || this.#driver.shortcut.refuses(message)) return;
    // A voter's lease promise counts from the core's clock, so that clock must not be behind the arrival of the
    // message.
    if (options.leaseReads && message.kind === 'heartbeat') core.clock(loop.now);
    const { lastIndex } = core;
    const first = core.receive(from, message);
    // Do this before records are replaced, because clients that still wait for the old entries are answered from their
    // records.
    roleWatcher.followRole();
    if (first !== 0 && first <= lastIndex) this.#driver.timeline.truncated(first, lastIndex, from);
    if (first !== 0 && message.kind === 'append') records.keep(message, first, bytes, recordsAt);
  }

  /**
   * Handles an ack without a turn if everything it covers is already committed and applied, and returns whether it did.
   * The acks of the slower followers are like that, and would cause a third of a busy leader's turns.
   */
  #changesNothing(from: NodeId, message: AppendAck): boolean {
    const { core, loop } = this.#driver;
    if (loop.due || message.rejected || message.term !== core.term || !this.#isAtRest()) return false;
    core.clock(loop.now);
    core.receive(from, message);
    if (!this.#isAtRest()) loop.wakeFor(Cause.log);
    return true;
  }

  /** Whether this node leads and has nothing to commit, apply or send, and no code waits for its next turn. */
  #isAtRest(): boolean {
    const { applier, core, loop, pipeline } = this.#driver;
    if (!core.settled || applier.applied < core.commitIndex) return false;
    return pipeline.batcher.queuedBytes === 0 && !loop.watched;
  }

  #handleForward(from: NodeId, bytes: Uint8Array, start: number, end: number): void {
    const { admission, core, loop, options, replies, transport } = this.#driver;
    const token = decodeForward(bytes, start, end);
    const runStart = start + FORWARD_HEADER_BYTES;
    // Whatever gets into the log reaches every replica, so the framing is checked here, whichever node sent it.
    for (let at = runStart; at < end;) {
      const next = at + LENGTH_BYTES <= end ? frameEnd(bytes, at) : Infinity;
      if (
        next > end ||
        (checkWriteFrame(bytes, at, next) !== Status.ok &&
          !isReceipt(bytes, at, next) &&
          !isTrimKeys(bytes, at, next) &&
          !isDiscard(bytes, at, next))
      ) {
        throw new CordwoodError('PROTOCOL_ERROR', 'peer: a forwarded batch of requests is malformed');
      }
      at = next;
    }
    const sink = new RemoteSink(transport, from, token, this.#outbox);
    const limit = FORWARD_SLACK * options.maxUncommittedBytes;
    if (core.role !== 'leader') {
      // Do not pass the run on a second time: two nodes that take each other for the leader would pass it back and
      // forth forever.
      replies.refuseRun(
        bytes,
        runStart,
        end,
        sink,
        Status.noLeader,
        'the request was forwarded to a node that is not the leader',
      );
      loop.wake();
    } else if (admission.uncommittedBytes > limit) {
      replies.refuseRun(bytes, runStart, end, sink, Status.busy, 'too many requests are in flight');
      loop.wake();
    } else {
      admission.submit(bytes, runStart, end, sink);
      core.servesClients(from);
    }
  }
}
