import type { CordwoodError } from '../../../protocol/errors.ts';

/** A write that a watched caller is making. */
export interface WatchedWrite {
  /** See `PinningCalls.identity`. */
  readonly client: object;
  /** The command, valid only during `admit`. Empty for a write that bypasses the log. */
  readonly command: Uint8Array;
  readonly idempotencyKey: string | undefined;
  /** Whether it may run once for each attempt: the program has declared that, or it only acquires or releases something. */
  readonly isRepeatable: boolean;
  /** Whether it is one command with the option `independent`, which gives up its place among the client's writes. */
  readonly isIndependent: boolean;
}

/** The function of a transaction, while it runs. */
export interface WatchedCaller {
  /** Whether the leader holds back writes for it. Its calls must not wait for those, because they wait for its commit. */
  readonly isHolding: boolean;
  /** Like `isHolding`, if `client` is the transaction's own, whose earlier writes have ended by then. */
  isHoldingFor(client: object): boolean;
  /** Returns how a write is to be sent, or the error that refuses it. */
  admit(write: WatchedWrite): 'inOrder' | 'overtaking' | CordwoodError;
  /** A command with this idempotency key has its result. */
  noteAnswered(client: object, idempotencyKey: string): void;
  /** Called before a call that would wait behind those that the leader holds back. */
  endHolds(): void;
}

/** Tells callers apart by their async context. */
export interface CommandWatcher {
  /** Undefined if the current caller is not watched. */
  caller(): WatchedCaller | undefined;
  /** Calls `run` in a context that is not watched. */
  outside<T>(run: () => T): T;
}

/** Lets transactions see the calls that their functions make through any client. Null while no function runs. */
export const commandWatch: { watcher: CommandWatcher | null } = { watcher: null };

export function watchedCaller(): WatchedCaller | undefined {
  return commandWatch.watcher?.caller();
}

/** Runs work that the library starts for itself or for several callers, so that no transaction's function answers for it. */
export function unwatched<T>(run: () => T): T {
  const { watcher } = commandWatch;
  return watcher?.caller() === undefined ? run() : watcher.outside(run);
}

/** Runs a change of several commands. If it `isIndependent`, a transaction's function may make all of them. */
export function asDeclared<T>(isIndependent: boolean | undefined, change: () => T): T {
  if (isIndependent !== true) return change();
  watchedCaller()?.endHolds();
  return unwatched(change);
}
