import { frameEnd, nonEmptyCommandStart } from '../../../protocol/client/write-frame.ts';
import { Status } from '../../../protocol/constants.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { opOf } from '../../bytes/msgpack-in-place.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { DECODED_SIZE, RUNS_STAGED } from '../../machine/abilities.ts';
import { MAX_DECODED_PER_BYTE } from '../../machine/defined/decoded-size.ts';
import { ask, route } from '../../machine/router.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../0-base/holds/node-hold.ts';

/** The highest operation number of a part. */
const MAX_OP = 1023;
const UNREADABLE: RequestRefusal = {
  status: Status.busy,
  message: 'a piece of this call cannot be read from the disk, so the call did not run: retry later',
};

/**
 * Refuses requests whose decoded form would take more than half of this node's heap limit. Some machines decode a request
 * whole, at up to a hundred times its size. Once such a command is in the log, it ends every replica, and again at each start.
 */
export class DecodingLimit {
  readonly #deps: Pick<CommonDeps, 'machine'>;
  readonly #heapLimitBytes: number;
  /** A request up to this size fits, whatever it contains. */
  readonly #safeBytes: number;
  /** Marks the operation numbers, plus one, whose parts stage no calls. This spares small commands the search for their part. */
  readonly #neverStaged = new Uint8Array(MAX_OP + 2);

  constructor(deps: Pick<CommonDeps, 'machine'>, heapLimitBytes: number = Infinity) {
    this.#deps = deps;
    this.#heapLimitBytes = heapLimitBytes;
    this.#safeBytes = heapLimitBytes / 2 / MAX_DECODED_PER_BYTE;
  }

  /** Returns the start of the first write frame in `bytes[start, end)` that must be measured; `end` if there is none. */
  nextToMeasure(bytes: Uint8Array, start: number, end: number): number {
    if (this.#heapLimitBytes === Infinity) return end;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const command = nonEmptyCommandStart(bytes, at, next);
      if (command >= 0 && (next - command > this.#safeBytes || this.runsStaged(bytes, command, next)))
        return at;
    }
    return end;
  }

  /** Whether the command in `bytes[start, end)` decodes what earlier commands have stored: see `RUNS_STAGED`. */
  runsStaged(bytes: Uint8Array, start: number, end: number): boolean {
    const op = opOf(bytes, start, end);
    const isKeptByOp = op <= MAX_OP && op !== IN_NAMESPACE_OP;
    if (isKeptByOp && this.#neverStaged[op + 1] === 1) return false;
    const to = route(this.#deps.machine, RUNS_STAGED, bytes, start, end);
    if (to === null && isKeptByOp) this.#neverStaged[op + 1] = 1;
    return to?.machine[RUNS_STAGED](bytes, to.start, end) === true;
  }

  /** Returns the refusal for the query in `bytes[start, end)`; null if it fits. */
  refusalOfQuery(bytes: Uint8Array, start: number, end: number): RequestRefusal | null {
    return end - start > this.#safeBytes ? this.refusalOf(bytes, start, end) : null;
  }

  /** Measures the request in `bytes[start, end)`, and returns its refusal; null if it fits. */
  refusalOf(bytes: Uint8Array, start: number, end: number): RequestRefusal | null {
    let size: number;
    try {
      size = ask(this.#deps.machine, DECODED_SIZE, bytes, start, end) ?? 0;
    } catch (error) {
      if (error instanceof UnreadablePage) return UNREADABLE;
      throw error;
    }
    if (size <= this.#heapLimitBytes / 2) return null;
    const message =
      `decoding this request would take about ${Math.ceil(size / 2 ** 20)} MiB, which is more than half of the node's heap ` +
      `limit of ${Math.floor(this.#heapLimitBytes / 2 ** 20)} MiB, so it did not run: send fewer values at a time, or ` +
      'raise --max-old-space-size on all nodes';
    return { status: Status.refused, code: 'TOO_LARGE', message };
  }
}
