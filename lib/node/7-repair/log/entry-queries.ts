import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import {
  decodeEntriesAnswer,
  decodeEntriesQuestion,
  encodeEntriesAnswer,
  encodeEntriesQuestion,
  type EntriesAnswer,
  type EntriesQuestion,
  type EntryRange,
} from '../../../../protocol/peer/peer-log-repair.ts';
import type { EntryId, NodeId } from '../../../core/types.ts';
import { pause } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { PeerMemory } from '../../0-base/peers/peer-registry.ts';

export interface EntryQueriesDeps extends Pick<
  CommonDeps,
  'core' | 'log' | 'loop' | 'options' | 'registry' | 'transport'
> {
  readonly environment: { readonly memory: Pick<PeerMemory, 'known'> };
}

/** Asks only where the peer's log ends. */
export const NO_ENTRIES: EntryRange = { first: 1, last: 0 };

/** An answer may hold megabytes. After this many election timeouts, it counts as lost. */
const ANSWER_TIMEOUTS = 2;
/** The most queries of one peer that are processed at once. The peer repeats those that are dropped. */
const MAX_QUERIES = 4;

/** Asks other nodes for their copies of log entries, and answers their queries. Neither needs a leader. */
export class EntryQueries {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.entriesQuestion, PeerKind.entriesAnswer],
    handle: this.#handleFrame.bind(this),
  };
  readonly #deps: EntryQueriesDeps;
  /** Called when a peer cannot rebuild its damaged log, which ends at `end`. */
  readonly #onStuckPeer: (end: EntryId) => void;
  readonly #asked = new Map<number, { readonly peer: NodeId; settle(offer: EntriesAnswer | null): void }>();
  readonly #answering = new Map<NodeId, number>();
  #token: number | null = null;

  constructor(deps: EntryQueriesDeps, onStuckPeer: (end: EntryId) => void) {
    this.#deps = deps;
    this.#onStuckPeer = onStuckPeer;
  }

  /** All other members, including nodes whose membership may be recorded only in lost entries. */
  get members(): NodeId[] {
    const { environment, log, options, registry } = this.#deps;
    const { members, retired = [] } = registry.config;
    const gone = [options.id, ...retired, ...(log.recovery.ending?.retired ?? [])];
    const met = environment.memory.known.map(([peer]) => peer);
    return [
      ...new Set([...members.map(({ id }) => id), ...(log.recovery.ending?.members ?? []), ...met]),
    ].filter((peer) => !gone.includes(peer));
  }

  /** The peers that can be asked now. */
  get peers(): NodeId[] {
    const { registry } = this.#deps;
    return [...registry.connected];
  }

  /** Resolves to null if there is no answer. */
  ask(peer: NodeId, range: EntryRange, stuckAt: EntryId | null = null): Promise<EntriesAnswer | null> {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    // Tokens start at a random number: an answer to an earlier process must not match, because the log that
    // it describes may have grown.
    const token = (this.#token = (this.#token ?? runtime.random()) + 1);
    if (!this.#send(peer, encodeEntriesQuestion({ ...range, token, stuckAt }))) return Promise.resolve(null);
    return new Promise((resolve) => {
      const settle = (offer: EntriesAnswer | null): void => {
        cancel();
        this.#asked.delete(token);
        resolve(offer);
      };
      const cancel = runtime.timer(ANSWER_TIMEOUTS * electionTimeoutMs, () => settle(null));
      this.#asked.set(token, { peer, settle });
    });
  }

  #handleFrame(from: NodeId, kind: number, bytes: Uint8Array, start: number, end: number): void {
    if (kind === PeerKind.entriesQuestion) void this.#answer(from, decodeEntriesQuestion(bytes, start, end));
    else {
      const answer = decodeEntriesAnswer(bytes, start, end);
      const asked = this.#asked.get(answer.token);
      if (asked?.peer !== from) return;
      this.#deps.core.endReported(from, answer);
      asked.settle(answer);
    }
  }

  close(): void {
    for (const asked of this.#asked.values()) asked.settle(null);
  }

  async #answer(peer: NodeId, { token, stuckAt, ...range }: EntriesQuestion): Promise<void> {
    if (stuckAt !== null) this.#onStuckPeer(stuckAt);
    const open = this.#answering.get(peer) ?? 0;
    if (open === MAX_QUERIES) return;
    this.#answering.set(peer, open + 1);
    // The log answers only after its queued writes, as `endToReport` requires. A failed log reports its own
    // error.
    const offer = await this.#deps.log.offer(range).catch(() => null);
    if (offer !== null)
      await this.#sendSoon(peer, encodeEntriesAnswer({ ...offer, token, term: this.#deps.core.term }));
    this.#answering.set(peer, this.#answering.get(peer)! - 1);
  }

  /**
   * Retries for a while, because a node that has just started sends queries before the connection back to it
   * is up.
   */
  async #sendSoon(peer: NodeId, frame: Uint8Array): Promise<void> {
    const { loop, options } = this.#deps;
    const { electionTimeoutMs, heartbeatMs, runtime } = options;
    const untilMs = runtime.now() + electionTimeoutMs;
    while (!this.#send(peer, frame) && !loop.stopped && runtime.now() < untilMs)
      await pause(runtime, heartbeatMs / 2);
  }

  #send(peer: NodeId, frame: Uint8Array): boolean {
    const { loop, transport } = this.#deps;
    if (loop.stopped || !transport.send(peer, Lane.data, [frame])) return false;
    transport.flush();
    return true;
  }
}
