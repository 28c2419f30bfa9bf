import assert from 'node:assert/strict';
import type { Append, EntryId, NodeId, Term } from '../../../lib/core/types.ts';
import { readIdentity } from '../../../lib/log/directory/identity.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { ownerOf } from '../../../lib/log/directory-layout.ts';
import { looksLikePeer } from '../../../lib/transport/handshake.ts';
import { FRAME_HEADER_BYTES, Kind, PeerKind, SnapshotStatus, Status } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { APPEND_HEADER_BYTES, decodeMessage, isMessageKind } from '../../../protocol/peer/peer-codec.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import { decodeHello, type Hello, HELLO_OFFSET } from '../../../protocol/peer/peer-handshake.ts';
import { decodeSnapshotAck } from '../../../protocol/peer/peer-transfer.ts';
import { DurableState } from './durable-state.ts';
import type { SystemCall } from './strace.ts';
import { TracedDirectory } from './traced-directory.ts';

/** A connection from one node to another. `rest` is the beginning of a frame that has been sent in part. */
interface PeerStream {
  readonly hello: Hello;
  readonly mainThread: string;
  rest: Buffer;
}

interface Survivor {
  readonly version: number;
  readonly state: DurableState;
  readonly peers: PeerFile;
}

/** Follows the calls of cluster-story.ts. Whenever a node begins to send, it checks what a power cut would leave. */
export class ClusterTrace {
  /** How often each kind of message or event has been checked. */
  readonly counts: Map<string, number> = new Map();
  /** The numbers of the values whose responses have been checked. */
  readonly answered: Set<number> = new Set();
  readonly directories: readonly TracedDirectory[];
  readonly #survivors = new Map<NodeId, Survivor>();
  readonly #streams = new Map<string, PeerStream>();
  /** The terms of the entries that each leader has sent, by its term and their index. */
  readonly #terms = new Map<string, Term>();
  /** A command that was retried is in several entries. */
  readonly #entriesOfValue = new Map<number, EntryId[]>();

  constructor(directory: string) {
    this.directories = [1, 2, 3].map((id) => new TracedDirectory(`${directory}/host-${id}/${id}`));
  }

  follow(call: SystemCall): void {
    const socket = /^\d+<socket:\[(\d+)\]>/.exec(call.args)?.[1];
    if (socket !== undefined) this.#followSend(socket, call);
    else for (const directory of this.directories) directory.follow(call);
    if (
      call.name.startsWith('rename') &&
      call.result === 0 &&
      /(?<!01)\.log$/.test(String(call.strings()[1]))
    )
      this.#count('new segment');
  }

  #followSend(socket: string, { result, strings, thread }: SystemCall): void {
    const bytes = Buffer.concat(strings(), result);
    const stream = this.#streams.get(socket);
    if (stream !== undefined) {
      const [frames, rest] = splitFrames(Buffer.concat([stream.rest, bytes]));
      if (result !== undefined) stream.rest = rest;
      else for (const frame of frames) this.#checkFrame(stream.hello, frame, thread !== stream.mainThread);
    } else if (result === undefined) this.#checkResponses(bytes);
    else if (looksLikePeer(bytes) && peerFrameKind(bytes, HELLO_OFFSET) === PeerKind.hello) {
      const hello = decodeHello(bytes, HELLO_OFFSET, bytes.length);
      this.#streams.set(socket, { hello, mainThread: thread, rest: Buffer.alloc(0) });
    }
  }

  #checkFrame({ from, to }: Hello, frame: Buffer, isFromLogThread: boolean): void {
    const kind = peerFrameKind(frame, 0);
    if (kind === PeerKind.snapshotAck) {
      const { index, status } = decodeSnapshotAck(frame, 0, frame.length);
      if (status !== SnapshotStatus.installed) return;
      assert.ok(
        this.#survivor(from).state.snapshotIndex >= index,
        `the snapshot of node ${from} is not durable`,
      );
      this.#count('installed snapshot');
    }
    if (!isMessageKind(kind)) return;
    const message = decodeMessage(frame, 0, frame.length);
    if ('pre' in message && message.pre) return;
    if (message.kind === 'append') this.#noteEntries(message, frame);
    // A leader's term and vote have been checked with its request for votes.
    if (message.kind === 'append' || message.kind === 'heartbeat') return;
    const { state, peers } = this.#survivor(from);
    state.checkMessage(from, to, message, (index) => this.#terms.get(`${message.term}:${index}`) ?? 0);
    assert.ok(peers.incarnationOf(to), `the record that node ${from} has met node ${to} is not durable`);
    this.#count(isFromLogThread ? `${message.kind} from the log thread` : message.kind);
  }

  #noteEntries(append: Append, frame: Buffer): void {
    let [index, at] = [append.prevIndex, APPEND_HEADER_BYTES];
    this.#terms.set(`${append.term}:${index}`, append.prevTerm);
    for (const { term, sizeBytes } of append.entries) {
      this.#terms.set(`${append.term}:${++index}`, term);
      for (const match of frame.toString('latin1', at, at + sizeBytes).matchAll(/value-(\d{4})/g)) {
        const value = Number(match[1]);
        this.#entriesOfValue.set(value, [...(this.#entriesOfValue.get(value) ?? []), { index, term }]);
      }
      at += sizeBytes;
    }
  }

  #checkResponses(bytes: Buffer): void {
    const text = /^HTTP\/1.1 200 .*\r\n\r\n(\d+)\n?$/s.exec(bytes.toString('latin1'))?.[1];
    const values = splitFrames(bytes)[0]
      .filter(
        (frame) => frame[4] === Kind.response && frame[5] === Status.ok && frame.length > FRAME_HEADER_BYTES,
      )
      .map((frame) => decodeValue(frame, FRAME_HEADER_BYTES, frame.length));
    for (const value of [...values, Number(text)]) {
      if (typeof value !== 'number' || !(value > 1000 && value < 2000)) continue;
      const isOnQuorum = (entry: EntryId): boolean =>
        [1, 2, 3].filter((id) => this.#survivor(id).state.holds(entry)).length >= 2;
      assert.ok(
        this.#entriesOfValue.get(value)?.some(isOnQuorum),
        `push ${value} is answered, but is not durable on a quorum`,
      );
      this.answered.add(value);
    }
  }

  #survivor(id: NodeId): Survivor {
    const directory = this.directories[id - 1]!;
    const { path, version } = directory;
    if (this.#survivors.get(id)?.version !== version) {
      const disk = directory.afterPowerCut();
      assert.ok(disk.exists(`${path}/identity`), `the identity of node ${id} is not durable`);
      const state = new DurableState(disk, path, ownerOf(readIdentity(disk, path)));
      const { damage, doubt } = state.recovery;
      assert.ok(!state.showsLoss, `a file of node ${id} is not durable: ${JSON.stringify(damage ?? doubt)}`);
      this.#survivors.set(id, { version, state, peers: new PeerFile(disk, path) });
    }
    return this.#survivors.get(id)!;
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
}

function splitFrames(bytes: Buffer): [frames: Buffer[], rest: Buffer] {
  const frames: Buffer[] = [];
  while (bytes.length >= 4 && bytes.length >= 4 + bytes.readUInt32LE()) {
    frames.push(bytes.subarray(0, 4 + bytes.readUInt32LE()));
    bytes = bytes.subarray(frames.at(-1)!.length);
  }
  return [frames, bytes];
}
