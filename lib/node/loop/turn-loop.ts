import type { RaftCore } from '../../core/raft-core.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { Runtime } from '../../util/runtime.ts';

/** The steps of a turn. */
export interface TurnSteps {
  run(): void;
  /** Called when no turn follows. */
  cancel(): void;
}

/**
 * Decides when a node has its next turn: when something has happened and all I/O that is ready has been read. Any
 * number of events share one turn.
 */
export class TurnLoop {
  /** The clock and event loop that drive the turns. */
  readonly runtime: Runtime;
  readonly #core: Pick<RaftCore, 'clock'>;
  readonly #log: Pick<LogStore, 'poll'>;
  readonly #failed: (error: Error) => void;
  readonly #watchers = new Set<() => void>();
  #steps: TurnSteps | null = null;
  #turns = 0;
  #due = false;
  #stopped = false;

  /** `failed` is called with any error that a turn throws. */
  constructor(
    core: Pick<RaftCore, 'clock'>,
    log: Pick<LogStore, 'poll'>,
    runtime: Runtime,
    failed: (error: Error) => void,
  ) {
    this.#core = core;
    this.#log = log;
    this.runtime = runtime;
    this.#failed = failed;
  }

  get now(): number {
    return this.runtime.now();
  }

  /** Whether the turns have ended. */
  get stopped(): boolean {
    return this.#stopped;
  }

  /** Number of turns so far. Until it changes, what was read from this node's state remains true. */
  get turns(): number {
    return this.#turns;
  }

  /** Whether a turn is scheduled already. */
  get due(): boolean {
    return this.#due;
  }

  /** Whether some code waits for the end of the next turn. */
  get watched(): boolean {
    return this.#watchers.size > 0;
  }

  /** Sets the steps of a turn. Called once, before the event loop continues. */
  open(steps: TurnSteps): void {
    this.#steps = steps;
  }

  /** Called when something has happened: a turn follows when the I/O that is ready has been read. */
  wake(): void {
    if (this.#due || this.#stopped) return;
    this.#due = true;
    this.#core.clock(this.now);
    this.runtime.defer(this.#takeTurn);
  }

  /**
   * Processes what the log has finished. The log does not wake the node for things that can wait, so call this before
   * you show the current state.
   */
  pollLog(): void {
    if (!this.#stopped) this.#log.poll();
  }

  /** Calls `watcher` at the end of every turn and when the turns end, until `unwatch`. */
  watch(watcher: () => void): void {
    this.#watchers.add(watcher);
  }

  unwatch(watcher: () => void): void {
    this.#watchers.delete(watcher);
  }

  isWatching(watcher: () => void): boolean {
    return this.#watchers.has(watcher);
  }

  callWatchers(): void {
    if (this.#watchers.size > 0) for (const watcher of this.#watchers) watcher();
  }

  /** Ends all turns. The watchers are not called: the caller does that when everything else has stopped. */
  stop(): void {
    this.#stopped = true;
    this.#turns++;
    this.#steps?.cancel();
  }

  readonly #takeTurn = (): void => {
    this.#turns++;
    this.pollLog();
    this.#due = false;
    if (this.#stopped) return;
    try {
      this.#steps?.run();
    } catch (error) {
      this.#failed(error as Error);
    }
  };
}
