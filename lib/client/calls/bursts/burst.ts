import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Session } from '../session.ts';

/**
 * Maximum number of commands in one call. Their frames fit into one chunk if they are small, and the sender can hold
 * back the rest of a long list until there is room.
 */
export const MAX_BURST = 1024;

/** Replaces the offset of a command that has been answered or has become a separate call. */
const GONE = -1;

/** Where the results of commands go. */
export interface Results {
  /** Turns the answer to a command into its result: a `Decode`. */
  decodeOf(index: number): (status: number, bytes: Uint8Array, start: number, end: number) => unknown;
  succeeded(index: number, value: unknown): void;
  failed(index: number, error: unknown): void;
  /** Settles a command like `resolve` of a promise: with a value, or with a promise that rejects. */
  settled(index: number, value: unknown): void;
}

/**
 * The commands of one call that has several. They are sent together, one frame after the other, and each gets its own
 * answer. A command that is refused leaves the burst and becomes a separate call, which can then be retried like any
 * other.
 */
export class Burst {
  readonly results: Results;
  /** The index of the first command in `results`. */
  readonly first: number;
  /** Number of commands that have neither been answered nor left the burst. */
  left: number;
  readonly #offsets: number[];

  /** `offsets`: where the frames of the commands begin in the call's chunk. The burst takes ownership of the array. */
  constructor(results: Results, first: number, offsets: number[]) {
    this.results = results;
    this.first = first;
    this.left = offsets.length;
    this.#offsets = offsets;
  }

  /** Adds a command whose frame begins at `offset`. */
  add(offset: number): void {
    this.#offsets.push(offset);
    this.left++;
  }

  /** Where the frame of a command begins. */
  offsetOf(place: number): number {
    return this.#offsets[place]!;
  }

  /** Removes a command, and returns where its frame begins. */
  take(place: number): number {
    const offset = this.#offsets[place]!;
    this.#offsets[place] = GONE;
    this.left--;
    return offset;
  }

  /**
   * Settles all commands that are left, each with its own copy of this error. `seq` is the sequence number of the
   * first, if they have a session.
   */
  fail(session: Session | null, seq: number, { code, message, outcome, cause }: CordwoodError): void {
    const options = cause === undefined ? { outcome } : { outcome, cause };
    for (const place of this.places()) {
      session?.release(seq + place);
      this.results.failed(this.first + place, new CordwoodError(code, message, options));
    }
  }

  /** The places of the commands that are left. */
  places(): number[] {
    return [...this.#offsets.keys()].filter((place) => this.#offsets[place] !== GONE);
  }
}
