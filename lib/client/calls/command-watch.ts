/** Gets each frame of a command without an idempotency key. */
export type CommandListener = (bytes: Uint8Array, start: number, end: number) => void;

/** Tells callers apart by their async context. */
export interface CommandWatcher {
  /** Returns the listener for the commands of the current caller; undefined if that caller is not watched. */
  listener(): CommandListener | undefined;
  /** Calls `run` in a context that is not watched. */
  outside<T>(run: () => T): T;
}

/** Lets transactions see the commands that their functions send through any client. */
export const commandWatch: { watcher: CommandWatcher | null } = { watcher: null };
