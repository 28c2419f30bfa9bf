import { Locks } from '../operations.ts';
import type { LockHolder, LockState } from './lock-codec.ts';
import { assertKnown } from '../../../util/check-options.ts';
import type { QueryOptions } from '../../../client/options.ts';
import { call, type PartCalls, whileWaiting } from '../../../client/part-calls.ts';
import { leavable, untilLeft } from '../../../client/leavable.ts';
import { retry } from '../../../client/retry.ts';
import type { HeldLock } from './held-lock.ts';
import { type AcquireOptions, acquireLock, heldLock } from './lock.ts';
import { captureValue } from '../../../util/capture-value.ts';
import { checkArguments, hasStrayArgument, rejectArguments } from '../../../client/calls/check-arguments.ts';

/** How long a node waits for a new leader before it answers that there is none. */
const WAIT_MS = 20_000;

/**
 * A handle for one election, made by `client.election(name)`. Creating a handle sends no request. An election is a
 * lock whose holder leads, and publishes something about itself, such as its address.
 *
 * @example
 * const election = client.election<string>('scheduler');
 * await using leadership = await election.campaign('10.0.0.5:9000');
 * await schedule(leadership.signal);
 */
export class Election<Value = unknown> {
  readonly name: string;
  readonly #calls: PartCalls;

  /** @internal Use `client.election`. */
  constructor(calls: PartCalls, name: string) {
    this.#calls = calls;
    this.name = name;
  }

  /**
   * Waits until this client is elected. Call `release` to resign. `value` has up to 4096 bytes.
   *
   * @throws CordwoodError `CONFLICT` if others lead for longer than `waitMs`; `ABORTED`
   */
  campaign(value: Value, options?: AcquireOptions): Promise<HeldLock> {
    if (hasStrayArgument(arguments, 1)) return rejectArguments('election.campaign', arguments, 1);
    return acquireLock(this.#calls, this.name, 1, options, Infinity, heldLock, captureValue(value));
  }

  /** Resolves to the leader, or to null if there is none. */
  async leader(options?: QueryOptions): Promise<LockHolder<Value> | null> {
    checkArguments('election.leader', arguments, 0);
    const state = await call<LockState>(this.#calls, Locks.holders, { name: this.name }, options);
    return leaderOf<Value>(state);
  }

  /**
   * Reports the current leader, and then every new one; null while there is none. If leaders change quickly, some are
   * left out. It continues at another node if one fails, until you leave the loop, `signal` aborts or the client
   * closes.
   */
  observe(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<LockHolder<Value> | null, void, undefined> {
    checkArguments('election.observe', arguments, 0);
    assertKnown(options, ['signal']);
    const leaving = new AbortController();
    return leavable(this.#leaders(untilLeft(options.signal, leaving), leaving), leaving);
  }

  async *#leaders(
    signal: AbortSignal,
    leaving: AbortController,
  ): AsyncGenerator<LockHolder<Value> | null, void, undefined> {
    const { runtime } = this.#calls;
    let seen = 0;
    /** Token of the last reported leader; 0 if there was none, null if nothing has been reported yet. */
    let token: number | null = null;
    try {
      for (;;) {
        const known: number | null = token;
        const state: LockState = await retry(runtime, signal, () => this.#ask(known, signal));
        // This node may be behind the one that answered before.
        if (state.revision < seen) continue;
        seen = state.revision;
        const leader = leaderOf<Value>(state);
        if ((leader?.token ?? 0) === token) continue;
        token = leader?.token ?? 0;
        yield leader;
      }
    } catch (error) {
      if (!leaving.signal.aborted) throw error;
    } finally {
      leaving.abort();
    }
  }

  /** Waits until the leader has another token than this one. With null, it does not wait. */
  #ask(token: number | null, signal: AbortSignal): Promise<LockState> {
    const { name } = this;
    if (token === null) return call(this.#calls, Locks.holders, { name }, { signal });
    return call(
      this.#calls,
      Locks.holders,
      { name, token, waitMs: WAIT_MS },
      { ...whileWaiting(WAIT_MS, signal), isWatch: true },
    );
  }
}

function leaderOf<Value>({ holders }: LockState): LockHolder<Value> | null {
  return (holders.at(-1) as LockHolder<Value> | undefined) ?? null;
}
