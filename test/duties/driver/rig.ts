import assert from 'node:assert/strict';
import type { RaftCore } from '../../../lib/core/raft-core.ts';
import {
  ackOf,
  EntryKind,
  type Index,
  type Message,
  type NodeId,
  type Term,
} from '../../../lib/core/types.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import type { LogEvents } from '../../../lib/log/log-store.ts';
import { REVISIONS } from '../../../lib/machine/features.ts';
import type { Driver } from '../../../lib/node/9-turns/driver.ts';
import { RaftNode, startNode } from '../../../lib/node/node.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import type { Environment } from '../../../lib/node/0-base/opened/environment.ts';
import type { PeerPolicy, Transport, TransportEvents } from '../../../lib/transport/transport.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane, PeerKind, ReadLevel } from '../../../protocol/constants.ts';
import { encodeAppendHeader, encodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import {
  STANDARD_PEER_FEATURES,
  type PeerIntroduction,
  type PeerRefusal,
} from '../../../protocol/peer/peer-handshake.ts';
import { recordKind } from '../../../protocol/record.ts';
import { Caller } from '../../node/support/caller.ts';
import { afterPowerCut } from '../support/durable-state.ts';
import { entryOf, type History } from '../support/history.ts';
import { DATA, DutyWatch } from './duty-watch.ts';
import { type StepKind, Steps } from './steps.ts';
import type { Answer } from '../../node/support/caller.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

export const TIMEOUT_MS = 1000;
const SIZES = { minSegmentBytes: 4096, maxSegmentBytes: 4096, fillBytes: 512, spareSegments: 0 };
const ignore = (): void => undefined;

export interface Sent {
  readonly to: NodeId;
  readonly frame: Uint8Array;
  readonly message: Message | null;
}

/** The parts of an append that differ from "the whole log, uncommitted, from node 2 in the term of the last entry". */
export interface AppendSpec {
  readonly from?: NodeId;
  readonly term?: Term;
  readonly first?: Index;
  readonly last?: Index;
  readonly commit?: Index;
}

/**
 * Node 1 of three, with its real driver, core and log. The test plays its peers, and decides when each step of its disk and
 * event loop happens. `DutyWatch` checks it throughout.
 */
export class Rig {
  readonly disk: MemoryDisk;
  readonly steps: Steps;
  readonly watch: DutyWatch;
  /** A case may empty this. */
  sent: Sent[] = [];
  /** Whether the log can send acks. */
  lendsSocket = true;
  mayFail = false;
  /** For each peer that a case adds, what its data lane has been given. Such a socket never finishes a write. */
  readonly stuck: Map<NodeId, Uint8Array[]> = new Map();
  driver!: Driver;
  node!: RaftNode;
  events!: TransportEvents;
  #policy!: PeerPolicy;
  readonly #options: Partial<NodeOptions>;
  /** Frames wait here until the node flushes them. */
  readonly #unflushed: Sent[] = [];

  private constructor(options: Partial<NodeOptions>, disk: MemoryDisk, seed: number) {
    this.#options = options;
    this.disk = disk;
    this.steps = new Steps(seed);
    this.watch = new DutyWatch(disk);
  }

  static async start(
    options: Partial<NodeOptions> = {},
    disk: MemoryDisk = new MemoryDisk(),
    seed = 1,
  ): Promise<Rig> {
    const rig = new Rig(options, disk, seed);
    const all: NodeOptions = {
      id: 1,
      cluster: ['127.0.0.1:1', '127.0.0.1:2', '127.0.0.1:3'],
      dataDir: DATA,
      machine: new StackMachine(),
      electionTimeoutMs: TIMEOUT_MS,
      heartbeatMs: TIMEOUT_MS / 10,
      runtime: rig.steps,
      logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
      ...options,
    };
    const construct = (driver: Driver): RaftNode => {
      rig.watch.attach((rig.driver = driver));
      return (rig.node = Reflect.construct(RaftNode, [driver]) as RaftNode);
    };
    const starting = startNode(all, construct, { services: [] }, async (_, resolved, events) => {
      // The logs of the cases have no entry that activates levels, so the node must not wait for one.
      Object.assign(resolved, { features: [REVISIONS] });
      return rig.#environment(events);
    });
    await Promise.all([starting, rig.steps.run(0)]);
    for (const peer of [2, 3]) rig.connect(peer);
    await rig.run();
    return rig;
  }

  /** Starts a node that has received each entry of `log` in a write of its own. */
  static async following(log: History, commit: Index = 0, options: Partial<NodeOptions> = {}): Promise<Rig> {
    const rig = await Rig.start(options);
    for (let index = 1; index <= log.length; index++)
      await rig.append(log, { first: index, last: index, commit }).run();
    return rig;
  }

  get core(): RaftCore {
    return this.driver.core;
  }

  /** Starts another process on a copy of the disk. This one is not affected, so a case may do that repeatedly. */
  restart(after: 'kill' | 'power cut' = 'kill', change: (disk: MemoryDisk) => void = ignore): Promise<Rig> {
    const disk = after === 'kill' ? this.disk.clone() : afterPowerCut(this.disk);
    change(disk);
    return Rig.start(this.#options, disk.clone(), this.steps.random() + 1);
  }

  /** Lets `ms` pass, and takes all steps that are not held. Throws if the node has broken a duty. */
  async run(ms = 0): Promise<void> {
    await this.steps.run(ms);
    if (this.watch.violation !== null) throw this.watch.violation;
    if (this.node.failure !== null && !this.mayFail) throw this.node.failure;
    if (this.steps.isIdle && !this.driver.loop.stopped) this.watch.checkAtRest();
  }

  hold(...kinds: StepKind[]): this {
    for (const kind of kinds) this.steps.held.add(kind);
    return this;
  }

  release(): this {
    this.steps.held.clear();
    return this;
  }

  /** Completes the handshake of a peer, unless the node refuses it. */
  connect(from: NodeId, hello: Partial<PeerIntroduction> = {}): PeerRefusal | null {
    const refusal = this.#policy.judge({
      clusterId: 'rig',
      from,
      to: 1,
      incarnation: `disk-${from}`,
      clientAddress: '',
      peerAddress: `127.0.0.1:${from}`,
      maxFrameBytes: 16 << 20,
      features: STANDARD_PEER_FEATURES,
      release: '0.14.0',
      ...hello,
    });
    if (refusal === null) for (const lane of [Lane.control, Lane.data]) this.events.onUp(from, lane);
    return refusal;
  }

  disconnect(peer: NodeId): this {
    for (const lane of [Lane.control, Lane.data]) this.events.onDown(peer, lane);
    return this;
  }

  frame(from: NodeId, ...parts: Uint8Array[]): this {
    const bytes = Buffer.concat(parts);
    this.watch.incoming = [from, bytes];
    this.events.onFrame(from, Lane.data, bytes, 0, bytes.length);
    // The transport reuses its buffer.
    bytes.fill(0);
    return this;
  }

  receive(from: NodeId, message: Message): this {
    const out = new ByteWriter(64);
    encodeMessage(message, out);
    return this.frame(from, out.take());
  }

  append(
    log: History,
    { from = 2, term = entryOf(log).term, first = 1, last = log.length, commit = 0 }: AppendSpec = {},
  ): this {
    this.watch.leaderLogs.set(term, log);
    const records = Buffer.concat(log.slice(first - 1, last));
    const { index: prevIndex, term: prevTerm } = entryOf(log, first - 1);
    const out = new ByteWriter(64);
    encodeAppendHeader(
      { kind: 'append', term, prevIndex, prevTerm, commit, last, entries: [] },
      records.length,
      last - prevIndex,
      out,
    );
    return this.frame(from, out.take(), records);
  }

  heartbeat(term: Term, commit: Index = 0, from: NodeId = 2): this {
    return this.receive(from, { kind: 'heartbeat', term, commit, readSeq: 0, sentAtMs: 0, restMs: 0 });
  }

  /** Whether the node votes for node 3 with this log. It asks as after a transfer, so that a live leader is no objection. */
  async grantsVote(term: Term, log: History, transfer = true): Promise<boolean> {
    const { index: lastIndex, term: lastTerm } = entryOf(log);
    const earlier = this.messages('voteResponse').length;
    await this.receive(3, { kind: 'voteRequest', term, pre: false, lastIndex, lastTerm, transfer }).run();
    return this.messages('voteResponse')[earlier]?.granted ?? false;
  }

  /** Makes the node the leader with the vote of node 2, which also acknowledges its first entries if `commits` is set. */
  async lead(commits = true): Promise<this> {
    const term = this.core.term + 1;
    await this.heartbeat(term - 1)
      .receive(2, { kind: 'timeoutNow', term: term - 1 })
      .run();
    await this.receive(2, { kind: 'voteResponse', term, pre: false, granted: true }).run();
    assert.equal(this.core.role, 'leader');
    for (let i = 0; commits && i < 4; i++) await this.ack(2).run();
    return this;
  }

  ack(from: NodeId, match: Index = this.core.lastIndex): this {
    return this.receive(from, ackOf(this.core.term, match));
  }

  messages<Kind extends Message['kind']>(kind: Kind, to?: NodeId): Extract<Message, { kind: Kind }>[] {
    return this.sent
      .filter((sent) => sent.message?.kind === kind && (to ?? sent.to) === sent.to)
      .map(({ message }) => message as Extract<Message, { kind: Kind }>);
  }

  frames<T>(kind: PeerKind, decode: (bytes: Uint8Array, start: number, end: number) => T, to?: NodeId): T[] {
    return this.sent
      .filter((sent) => peerFrameKind(sent.frame, 0) === kind && (to ?? sent.to) === sent.to)
      .map(({ frame }) => decode(frame, 0, frame.length));
  }

  /** The highest index that the node has acknowledged. */
  acked(to?: NodeId): Index {
    return Math.max(0, ...this.messages('appendAck', to).map(({ match }) => match));
  }

  /** The returned object gets its fields when the answer arrives. */
  push(value: string): Partial<Answer> {
    return filledBy(new Caller(this.node).command(StackOp.push, 's', value));
  }

  top(level: ReadLevel = ReadLevel.linearizable): Partial<Answer> {
    return filledBy(new Caller(this.node).queryAt(level, StackOp.top, 's'));
  }

  /** Throws unless the state is the result of applying `log` up to `index`. */
  async assertState(log: History, index: Index = log.length): Promise<void> {
    const pushes = log
      .slice(0, index)
      .flatMap((record, i) =>
        recordKind(record, 0) === EntryKind.batch ? `${i + 1}/${entryOf(log, i + 1).term}` : [],
      );
    const top = this.top(ReadLevel.local);
    const size = filledBy(new Caller(this.node).queryAt(ReadLevel.local, StackOp.size, 's'));
    await this.run();
    assert.deepEqual(
      [this.node[INTERNALS].state.appliedIndex, size.value, String(top.value).trim()],
      [index, pushes.length, pushes.at(-1)],
    );
  }

  #environment(events: LogEvents): Environment {
    return {
      clusterId: 'rig',
      incarnation: 'disk-1',
      log: this.#openLog(events),
      memory: new PeerFile(this.disk, DATA),
      checkDirectory: async () => ({ rewritten: [], gone: [] }),
      introduce: () => new Promise(ignore),
      connect: async (transportEvents, policy) => {
        this.events = transportEvents;
        this.#policy = policy;
        return this.#transport();
      },
      release: async () => undefined,
    };
  }

  #openLog(events: LogEvents): DirectLogStore {
    const { disk, steps, watch } = this;
    const log = new DirectLogStore({
      disk,
      path: DATA,
      sizes: SIZES,
      events: {
        ...events,
        onDurable: (ticket, forMs, acked) => {
          watch.reported = [ticket, acked];
          events.onDurable(ticket, forMs, acked);
        },
      },
      schedule: (step, _bytes, run) => steps.add(step, run),
      random: (bytes) => bytes.set(bytes.map(steps.random)),
    });
    // As with the log thread, time passes between the work and its answer.
    for (const name of ['read', 'offer', 'rebuild', 'setQuarantine'] as const) {
      const request = log[name].bind(log) as (...args: unknown[]) => Promise<never>;
      log[name] = (...args: unknown[]) => {
        watch.pending[name]++;
        return request(...args).finally(async () => {
          await new Promise<void>((resolve) => steps.add('answer', resolve));
          watch.pending[name]--;
        });
      };
    }
    return log;
  }

  #transport(): Transport {
    const checked = (to: NodeId, lane: Lane, frame: Buffer): Sent => ({
      to,
      frame,
      message: this.watch.sending(to, lane, frame),
    });
    const stuckBytes = (to: NodeId, lane: Lane): number =>
      lane === Lane.data ? (this.stuck.get(to) ?? []).reduce((sum, { length }) => sum + length, 0) : 0;
    return {
      send: (to, lane, parts) => {
        if (!this.driver.connected.has(to)) return false;
        if (lane === Lane.data) this.stuck.get(to)?.push(...parts);
        this.#unflushed.push(checked(to, lane, Buffer.concat(parts)));
        return true;
      },
      flush: () => void this.sent.push(...this.#unflushed.splice(0)),
      ackChannel: (to) => ({
        send: (frame) => this.lendsSocket && this.sent.push(checked(to, Lane.data, Buffer.from(frame))) > 0,
      }),
      setPeers: ignore,
      renew: ignore,
      queuedBytes: stuckBytes,
      receivedBytes: () => 0,
      totalBytes: stuckBytes,
      clientAddress: () => undefined,
      close: async () => undefined,
    };
  }
}

function filledBy(answer: Promise<Answer>): Partial<Answer> {
  const result = {};
  void answer.then((fields) => Object.assign(result, fields));
  return result;
}

/**
 * Finds missing guards between asynchronous steps. `begin` starts an operation on a new node, without running it. `interrupt`
 * is called before its first step, then on another node before its second, and so on until the operation was complete.
 */
export async function atEveryStep(
  begin: () => Promise<Rig>,
  interrupt: (rig: Rig) => Promise<void>,
): Promise<void> {
  for (let [steps, isComplete] = [0, false]; !isComplete; steps++) {
    const rig = await begin();
    rig.steps.budget = steps;
    await rig.run();
    isComplete = rig.steps.budget > 0;
    assert.ok(isComplete ? steps > 2 : steps < 200, 'the operation has no steps, or no end');
    rig.steps.budget = Infinity;
    await interrupt(rig).catch((cause: unknown) => {
      throw new Error(`interrupted after ${steps} steps: ${String(cause)}`, { cause });
    });
  }
}
