import { CordwoodError, type ReplicatedMap } from '../client/index.ts';
import { systemRuntime } from '../util/runtime.ts';

/** The value with which a server lists itself in its group. Versions before 0.5.0 store null. */
export const READS_DIRECT = true;

/** While messages use the log, a roll call at this interval removes legacy servers that were killed. */
const ROLL_CALL_INTERVAL_MS = 10_000;
const MAX_WAITING_MESSAGES = 1000;

export interface LegacyServersOptions {
  /** How long the first messages wait for the list of servers, which cannot be read without a majority. */
  readonly maxWaitMs: number;
  readonly signal: AbortSignal;
  readonly callRoll: () => Promise<unknown>;
  readonly onError: (error: unknown) => void;
}

/**
 * Tracks the servers of a group whose Cordwood client is older than 0.5.0, and so receives only messages in the log. The
 * nodes cannot detect those: a separate cluster is usually upgraded before the applications that connect to it.
 */
export class LegacyServers {
  readonly #options: LegacyServersOptions;
  #ids = new Set<string>();
  /** The senders that wait for the first list, in order; null once they no longer wait. */
  #waiting: (() => void)[] | null = [];
  readonly #cancelWait: () => void;
  #nextRollCallMs = systemRuntime.now() + ROLL_CALL_INTERVAL_MS;

  constructor(members: Pick<ReplicatedMap, 'watch'>, options: LegacyServersOptions) {
    this.#options = options;
    this.#cancelWait = systemRuntime.timer(options.maxWaitMs, () => this.#endWait(), true);
    this.#follow(members).catch((error: unknown) => {
      this.#endWait();
      options.onError(error);
    });
  }

  /** Whether `whenKnown` no longer delays a call. */
  get isKnown(): boolean {
    return this.#waiting === null;
  }

  /** Calls `send` with whether legacy servers exist: immediately, except just after the start. Calls keep their order. */
  whenKnown(send: (exist: boolean) => Promise<void>): Promise<void> {
    if (this.#waiting?.length === MAX_WAITING_MESSAGES) this.#endWait();
    const waiting = this.#waiting;
    if (waiting !== null) return new Promise((resolve) => waiting.push(() => resolve(this.whenKnown(send))));
    const exist = this.#ids.size > 0;
    if (exist && systemRuntime.now() >= this.#nextRollCallMs) {
      this.#nextRollCallMs = systemRuntime.now() + ROLL_CALL_INTERVAL_MS;
      this.#options.callRoll().catch(this.#options.onError);
    }
    return send(exist);
  }

  async #follow(members: Pick<ReplicatedMap, 'watch'>): Promise<never> {
    const { signal } = this.#options;
    for (;;) {
      const ids = new Set<string>();
      try {
        for await (const event of members.watch('', { initial: true, progress: true, signal })) {
          if (event.type === 'progress') {
            this.#ids = ids;
            this.#endWait();
          } else if (event.type === 'put' && event.value !== READS_DIRECT) ids.add(event.key);
          else ids.delete(event.key);
        }
      } catch (error) {
        if (!CordwoodError.is(error) || error.code !== 'COMPACTED') throw error;
      }
    }
  }

  #endWait(): void {
    const waiting = this.#waiting ?? [];
    this.#waiting = null;
    this.#cancelWait();
    for (const send of waiting) send();
  }
}
