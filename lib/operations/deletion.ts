import type { CopyOptions, CopySource, CopyStep } from './data-copy.ts';

/** The elements of a command: its op, and then its fields. */
export type Elements = readonly unknown[];

/** A destructive command, as `cordwood inspect` lists it and `cordwood undo` takes it back. */
export interface Deletion {
  /** In words for people. */
  readonly text: string;
  /** Of the map, queue, … */
  readonly name: string;
  /** Whether its later pieces cannot be told from a new command without their answers. */
  readonly hasLikePieces?: boolean;
  /** Absent if it removes everything under `name` in one step, so that the state before it is what must come back. */
  readonly capture?: (stash: Stash) => Capture;
}

/** A private state in which a `Capture` keeps what was removed. It is paged, so it may be larger than memory. */
export interface Stash {
  readonly source: CopySource;
  put(key: string, value: unknown): void;
  /** Yields the values in the order of their keys. */
  values(): Iterable<unknown>;
}

/** Follows a replay of the log, and keeps exactly what the pieces of one deletion remove. */
export interface Capture {
  /** How many keys or jobs it has kept. */
  readonly count: number;
  /** What it counts. Default: `DataCopy.item`. */
  readonly item?: string;
  /**
   * Is given each piece with the state right before it. `run` applies it and returns its answer, or undefined if it is refused.
   * Returns a test for the next piece; null if this was the last.
   */
  piece(command: Elements, state: CopySource, run: () => unknown): ((command: Elements) => boolean) | null;
  /** Is given the later commands with these ops that have succeeded, and yields what they have made obsolete, in words for people. */
  readonly later?: { readonly ops: readonly number[]; supersede(command: Elements): Iterable<string> };
  /** Absent: the stash has the data under its own name, and it is copied like that of a backup. */
  steps?(options: CopyOptions): Iterable<CopyStep> | AsyncIterable<CopyStep>;
}
