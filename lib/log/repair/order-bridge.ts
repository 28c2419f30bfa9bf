import {
  frameDistance,
  frameSeq,
  frameSession,
  frameWindow,
  isInTurn,
  setDistance,
} from '../../../protocol/client/client-frame.ts';
import { frameStarts } from '../frame-starts.ts';

/** The ordered frames of one session after the first lost entry. Positions count those frames. */
interface Chain {
  /** For each position, the lowest sequence number from there on. */
  readonly lowestFrom: number[];
  /** The last position of each sequence number that was resent. */
  readonly resentAt: Map<number, number>;
  highest: number;
  position: number;
  /** At most what `Session.lastOrdered` will be at `position`. */
  last: number;
  /** The first sequence number after the latest loss; Infinity before that frame, and 0 once the chain is whole again. */
  brokenAt: number;
}

/**
 * Lets ordered commands run although their predecessors were in lost entries. Otherwise one lost entry would cost a
 * pipelining client all its later writes, which were acknowledged and will never be sent again:
 *
 * ```
 * entry 8, lost   command 4
 * entry 9         command 5, after 4      refused, because 4 has not run
 * entry 10        command 6, after 5      refused, because 5 has not run
 * ```
 * The log does not say whether command 5 ran. If no lower number follows, command 5 is rewritten to need no
 * predecessor. If a lower number follows, the client has resent its commands, and 5 must not make that number
 * stale: 5 then waits for its own next copy, or runs unordered if there is none.
 */
export class OrderBridge {
  readonly #chains = new Map<number, Chain>();

  /** @param records all that remain after the first lost entry */
  constructor(records: Iterable<Uint8Array>) {
    for (const record of records)
      for (const at of orderedFrames(record)) {
        const [chain, seq] = [this.#chainOf(frameSession(record, at)), frameSeq(record, at)];
        if (seq <= chain.highest) chain.resentAt.set(seq, chain.lowestFrom.length);
        else chain.highest = seq;
        chain.lowestFrom.push(seq);
      }
    for (const { lowestFrom } of this.#chains.values())
      for (let i = lowestFrom.length - 2; i >= 0; i--)
        lowestFrom[i] = Math.min(lowestFrom[i]!, lowestFrom[i + 1]!);
  }

  /** Called in the place of each lost entry. */
  noteLoss(): void {
    for (const chain of this.#chains.values()) chain.brokenAt = Infinity;
  }

  /** Takes the constructor's records again, in order, and rewrites them in place. Returns whether the body has changed. */
  repair(record: Uint8Array): boolean {
    const view = new DataView(record.buffer, record.byteOffset, record.length);
    let hasChanged = false;
    for (const at of orderedFrames(record)) {
      const chain = this.#chainOf(frameSession(record, at));
      const logged = frameDistance(record, at);
      const distance = advance(chain, frameSeq(record, at), frameWindow(record, at), logged);
      setDistance(view, at, distance);
      hasChanged ||= distance !== logged;
    }
    return hasChanged;
  }

  #chainOf(session: number): Chain {
    let chain = this.#chains.get(session);
    if (chain === undefined) {
      chain = { lowestFrom: [], resentAt: new Map(), highest: 0, position: 0, last: 0, brokenAt: Infinity };
      this.#chains.set(session, chain);
    }
    return chain;
  }
}

/** Returns the distance that the next frame of a chain is to have. */
function advance(chain: Chain, seq: number, window: number, distance: number): number {
  const position = chain.position++;
  if (chain.brokenAt === Infinity) chain.brokenAt = seq;
  if (!isInTurn(seq, distance, chain.last, seq - window)) {
    if (chain.brokenAt === 0 || seq <= chain.last) return distance;
    if (chain.lowestFrom[position]! < seq) return (chain.resentAt.get(seq) ?? 0) > position ? distance : 0;
    distance = window + 1;
  }
  chain.last = seq;
  // The first frame after the loss may have been a stale copy, so the fact that it ran does not prove that
  // the chain is whole.
  if (seq - window > chain.brokenAt) chain.brokenAt = 0;
  return distance;
}

function* orderedFrames(record: Uint8Array): Generator<number> {
  for (const at of frameStarts(record)) if (frameDistance(record, at) !== 0) yield at;
}
