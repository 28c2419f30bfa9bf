import type { ClientSettings } from '../options.ts';
import { Call, type Decode } from './call.ts';
import type { Chunk } from './frame-store.ts';
import type { Route } from './routes.ts';
import { Burst, OwnResults } from './burst.ts';

/** At most this many calls share one look at the clock. */
const MAX_GATHERED = 64;

/**
 * Combines calls that are made one right after the other into one burst. With thousands of calls in flight, this keeps
 * only a tenth as many objects alive, and the work of the garbage collector depends on their number.
 */
export class Gathering {
  readonly #maxCommands: number;
  readonly #maxBytes: number;
  /** The call that was made last. */
  #last: Call | null = null;
  /** The results of `#last` if it is a burst; null if it is an ordinary call. */
  #results: OwnResults | null = null;

  /**
   * If little is allowed on the wire, bursts are small, because a burst leaves only when there is room for all of it.
   */
  constructor({ maxOutstanding, maxOutstandingBytes }: ClientSettings) {
    this.#maxCommands = Math.min(MAX_GATHERED, maxOutstanding / 4);
    this.#maxBytes = maxOutstandingBytes / 4;
  }

  /**
   * Adds a call without options to the last one, and returns that call. Returns null if they cannot share a burst: they
   * need the same route and the same deadline, and their frames must be one after the other.
   */
  join(
    route: Route,
    deadline: number,
    decode: Decode<unknown>,
    resolve: (value: unknown) => void,
    chunk: Chunk,
    start: number,
    bytes: number,
  ): Call | null {
    const last = this.#last;
    if (
      last === null ||
      this.#results === null ||
      !last.queued ||
      last.nature !== route ||
      last.chunk !== chunk ||
      last.offset + last.bytes !== start ||
      last.count >= this.#maxCommands ||
      last.bytes + bytes > this.#maxBytes ||
      last.deadline !== Math.ceil(deadline)
    )
      return null;
    this.#results.add(decode, resolve);
    last.burst!.add(start);
    last.count++;
    last.bytes += bytes;
    return last;
  }

  /**
   * Makes a call that later ones can join if another of its kind has just been made, and an ordinary call otherwise.
   */
  begin(
    route: Route,
    order: number,
    decode: Decode<unknown>,
    resolve: (value: unknown) => void,
    chunk: Chunk,
    start: number,
    bytes: number,
  ): Call {
    const isOneOfMany = this.#last?.queued === true && this.#last.nature === route;
    this.#results = isOneOfMany ? new OwnResults() : null;
    this.#results?.add(decode, resolve);
    const burst = this.#results === null ? null : new Burst(this.#results, 0, [start]);
    return (this.#last = new Call(route, order, decode, resolve, chunk, start, bytes, burst));
  }
}
