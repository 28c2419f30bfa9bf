import { CordwoodError, type ErrorCode } from '../../../../protocol/errors.ts';
import { unwatched, watchedCaller } from '../../../client/calls/command-watch.ts';
import type { CallOptions } from '../../../client/options.ts';
import { systemRuntime } from '../../../util/runtime.ts';
import { BATCHED_NAMES } from '../state/calls.ts';
import { largeCall, sendInPieces } from './large-call.ts';

const BATCHED: ReadonlySet<string> = new Set(BATCHED_NAMES);
const MAX_CALLS = 64;
/** A larger call goes alone, so that a batch fits into a request. */
const MAX_CALL_SIZE = 8192;
/** What a list or an object counts besides its texts. A list of many jobs is large, whatever they are. */
const OBJECT_SIZE = 128;
/** After these errors, no call of the batch has run, and some calls may succeed if they are sent separately. */
const OF_SOME_CALLS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'BAD_COMMAND',
  'DATA_LOST',
  'DISK_FULL',
  'MEMORY_FULL',
  'UNSUPPORTED',
]);
/** The last input of these is the consumer of the next job, or null. */
export const TAKES_NEXT: ReadonlySet<string> = new Set(['complete', 'fail', 'postpone']);

type Send = (
  name: string,
  queue: string,
  inputs: readonly unknown[],
  options: CallOptions,
) => Promise<unknown>;

interface Waiting {
  readonly name: string;
  readonly inputs: readonly unknown[];
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

interface Batch {
  readonly queue: string;
  readonly options: CallOptions;
  readonly calls: Waiting[];
}

/**
 * Sends the commands that a queue or worker makes in one turn of the event loop as one. A command that is made while no
 * other is under way leaves at once. All leave in the order in which they were made.
 */
export class Batcher {
  readonly #send: Send;
  #open: Batch | null = null;
  #underWay = 0;
  readonly #onEnd = (): void => {
    this.#underWay--;
  };

  constructor(send: Send) {
    this.#send = send;
  }

  /** Only calls with the same object of `options` share a batch. */
  send(name: string, queue: string, inputs: readonly unknown[], options: CallOptions): Promise<unknown> {
    const size = sizeOf(inputs);
    // A call from the function of a transaction may be refused, and must not take others with it.
    const isBatched =
      this.#underWay > 0 && BATCHED.has(name) && size <= MAX_CALL_SIZE && watchedCaller() === undefined;
    const open = this.#open;
    if (!isBatched || open?.options !== options || open.queue !== queue || open.calls.length >= MAX_CALLS)
      this.flush();
    if (!isBatched) {
      const large = largeCall(name, inputs, size);
      return large === null
        ? this.#sendNow(name, queue, inputs, options)
        : sendInPieces(name, large, (command, piece) => this.#sendNow(command, queue, piece, options));
    }
    if (this.#open === null) {
      this.#open = { queue, options, calls: [] };
      if (open === null) systemRuntime.defer(this.flush);
    }
    const { calls } = this.#open;
    return new Promise((resolve, reject) => calls.push({ name, inputs, resolve, reject }));
  }

  readonly flush = (): void => {
    const open = this.#open;
    this.#open = null;
    if (open !== null) unwatched(() => this.#sendBatch(open));
  };

  #sendBatch(batch: Batch): void {
    const { queue, options, calls } = batch;
    const oneByOne = (): void => {
      for (const { name, inputs, resolve, reject } of calls)
        this.#sendNow(name, queue, inputs, options).then(resolve, reject);
    };
    if (calls.length <= 1) {
      oneByOne();
      return;
    }
    this.#sendNow('batch', queue, [calls.map(({ name, inputs }) => [name, inputs])], options).then(
      (answer) => {
        const results = answer as unknown[];
        for (const [at, result] of results.entries()) calls[at]!.resolve(result);
        this.#sendBatch({ ...batch, calls: calls.slice(results.length) });
      },
      (error: unknown) => {
        if (isOfSome(calls, error)) oneByOne();
        else for (const { reject } of calls) reject(error);
      },
    );
  }

  #sendNow(...call: Parameters<Send>): Promise<unknown> {
    const answer = this.#send(...call);
    this.#underWay++;
    answer.then(this.#onEnd, this.#onEnd);
    return answer;
  }
}

function isOfSome(calls: readonly Waiting[], error: unknown): boolean {
  if (!CordwoodError.is(error) || error.outcome === 'unknown') return false;
  if (error.code !== 'BUSY') return OF_SOME_CALLS.has(error.code);
  // `BUSY` may mean that the next job is damaged. Otherwise it means a timeout or a full client, and resent
  // calls would run after later ones.
  return calls.some(({ name, inputs }) => TAKES_NEXT.has(name) && inputs.at(-1) !== null);
}

/** Returns about how many characters a value has. */
function sizeOf(value: unknown): number {
  if (typeof value === 'string') return value.length;
  if (typeof value !== 'object' || value === null) return 0;
  let size = OBJECT_SIZE;
  for (const item of Array.isArray(value) ? value : Object.values(value)) size += sizeOf(item);
  return size;
}
