import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import { type ClockReading, decodeClock, encodeClock } from '../../../../protocol/peer/peer-report.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Transport } from '../../../transport/transport.ts';
import { type Finding, info, warning } from '../../../util/finding.ts';
import type { Runtime } from '../../../util/runtime.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { ClusterClock } from '../../0-base/clock/cluster-clock.ts';

/** Clocks that differ by less count as equal. */
export const SAME_CLOCK_MS = 2_000;
/** An answer that took longer may have waited in a socket while a process was stalled, and says little about now. */
const SLOWEST_ANSWER_MS = 1_000;
/** Clocks drift slowly, and a node whose clock is set says so at once. */
const COMPARE_EVERY_MS = 60_000;

export interface WallClocksDeps {
  readonly id: NodeId;
  readonly core: Pick<RaftCore, 'config' | 'leader'>;
  readonly clock: ClusterClock;
  readonly runtime: Runtime;
  readonly wake: () => void;
  readonly transport: Pick<Transport, 'send'>;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
}

/** How far clocks are ahead of the time that most nodes agree on, in milliseconds. */
export interface ClockOffsets {
  /** This node's wall clock. */
  readonly wallMs: number;
  /** The cluster's clock. */
  readonly clusterMs: number;
}

/**
 * The wall clocks of all members, and the time that most of them agree on: the median of the voters' clocks. Cron
 * follows that time. A voter that is out of reach counts with its clock as it was last seen, and one that was never seen
 * with the cluster's clock, which also breaks a tie. So a wrong clock does not move the time while a right one is down.
 */
export class WallClocks {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.clock],
    handle: (from, _kind, ...frame) => {
      this.handleReading(from, decodeClock(...frame));
      this.#deps.wake();
    },
  };
  readonly #deps: WallClocksDeps;
  /** How far each peer's wall clock is ahead of this node's elapsed time, and when that was measured. */
  readonly #peers = new Map<NodeId, { readonly aheadMs: number; readonly atMs: number }>();
  /** The last clock request to each peer that has not answered it. */
  readonly #asked = new Map<NodeId, { readonly query: number; readonly atMs: number }>();
  #queries = 0;
  #steps = 0;
  /** The leader at the last check. */
  #leader: NodeId = 0;
  /** How far the agreed time is ahead of the elapsed time. */
  #agreedAheadMs = 0;

  constructor(deps: WallClocksDeps) {
    this.#deps = deps;
    this.#agree();
  }

  peerUp(peer: NodeId): void {
    this.ask(peer);
  }

  /** Returns the time that most nodes agree on, in milliseconds since 1970. */
  read(): number {
    const { clock } = this.#deps;
    const atMs = clock.elapsedMs();
    if (clock.steps !== this.#steps) this.check();
    return Math.floor(atMs + this.#agreedAheadMs);
  }

  /** Called regularly: asks the peers whose clocks were not compared lately, or all if this node's clock was set. */
  check(): void {
    const { clock, connected, core } = this.#deps;
    // A new leader's clock is a little behind. If its entries were old when they came, this node would stay ahead of it,
    // and the cluster's clock would jump if this node led next.
    const newLeader = core.leader === this.#leader ? 0 : (this.#leader = core.leader);
    const atMs = clock.elapsedMs();
    const wasSet = clock.steps !== this.#steps;
    this.#steps = clock.steps;
    for (const peer of connected) {
      const asked = this.#asked.get(peer);
      const isDue =
        asked === undefined
          ? atMs - (this.#peers.get(peer)?.atMs ?? -Infinity) >= COMPARE_EVERY_MS
          : atMs - asked.atMs > SLOWEST_ANSWER_MS;
      if (isDue || wasSet || peer === newLeader) this.ask(peer);
    }
    this.#agree();
  }

  /** Compares clocks with a peer. */
  ask(peer: NodeId): void {
    this.#send(peer, true, 0);
  }

  // oxlint-disable-next-line cordwood/words -- the protocol and its vectors name this field
  handleReading(from: NodeId, { wallMs, clusterMs, question: query, answers }: ClockReading): void {
    const { clock, core } = this.#deps;
    const atMs = clock.elapsedMs();
    if (clock.steps !== this.#steps) this.check();
    const asked = this.#asked.get(from);
    if (asked?.query === answers && atMs - asked.atMs <= SLOWEST_ANSWER_MS) {
      this.#asked.delete(from);
      this.#peers.set(from, { aheadMs: wallMs - (asked.atMs + atMs) / 2, atMs });
      if (clusterMs > 0 && (!clock.isKnown || from === core.leader)) clock.adopt(clusterMs);
      this.#agree();
    }
    if (query !== 0) this.#send(from, answers === 0, query);
  }

  offsets(): ClockOffsets {
    const { clock, runtime } = this.#deps;
    this.#agree();
    const agreedMs = this.read();
    return { wallMs: Math.round(runtime.wallNow() - agreedMs), clusterMs: clock.read() - agreedMs };
  }

  /** Names the nodes whose clocks differ, and says if the cluster's clock does. */
  findings(): Finding[] {
    const { id, connected } = this.#deps;
    const { wallMs, clusterMs } = this.offsets();
    const others = Array.from(this.#peers, ([peer, { aheadMs }]) => [peer, aheadMs - this.#agreedAheadMs]);
    const findings = ([[id, wallMs], ...others] as [NodeId, number][])
      .filter(
        ([node, offsetMs]) => (node === id || connected.has(node)) && Math.abs(offsetMs) >= SAME_CLOCK_MS,
      )
      .map(([node, offsetMs]): Finding =>
        warning(
          node === id ? 'node' : 'peer',
          'CLOCK_DIFFERS',
          `the clock of node ${node} is ${distance(offsetMs)} the cluster's reference time`,
          { ...(node === id ? {} : { peer: node }), data: { offsetMs: Math.round(offsetMs) } },
        ),
      );
    if (Math.abs(clusterMs) < SAME_CLOCK_MS) return findings;
    const message =
      `the cluster's clock is ${distance(clusterMs)} the wall clocks, because the hosts' clocks were ` +
      'adjusted: durations are correct, but the dates that the cluster reports are off by that much';
    const data = { offsetMs: clusterMs };
    return [...findings, info('node', 'CLOCK_WAS_SET', message, { data })];
  }

  #agree(): void {
    const { id, clock, core, runtime } = this.#deps;
    const atMs = clock.elapsedMs();
    const clusterAheadMs = clock.read() - atMs;
    const votes = core.config.voters.map((voter) =>
      voter === id ? runtime.wallNow() - atMs : (this.#peers.get(voter)?.aheadMs ?? clusterAheadMs),
    );
    if (votes.length % 2 === 0) votes.push(clusterAheadMs);
    this.#agreedAheadMs = votes.sort((a, b) => a - b)[votes.length >> 1]!;
    clock.steer(atMs + this.#agreedAheadMs);
  }

  #send(peer: NodeId, asks: boolean, answers: number): void {
    const { clock, runtime, transport } = this.#deps;
    const query = asks ? ++this.#queries : 0;
    if (asks) this.#asked.set(peer, { query, atMs: clock.elapsedMs() });
    const wallMs = Math.max(0, Math.floor(runtime.wallNow()));
    // oxlint-disable-next-line cordwood/words -- the protocol and its vectors name this field
    const reading = { wallMs, clusterMs: clock.isKnown ? clock.read() : 0, question: query, answers };
    transport.send(peer, Lane.control, peerFrame(encodeClock, reading));
  }
}

/** Returns for example "3.0 h behind". */
function distance(aheadMs: number): string {
  const seconds = Math.abs(aheadMs) / 1000;
  const [unit, size] = seconds < 120 ? ['s', 1] : seconds < 7200 ? ['min', 60] : ['h', 3600];
  return `${(seconds / size).toFixed(1)} ${unit} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
}
