import { createHash } from 'node:crypto';
import { badArgument, CordwoodError } from '../../../protocol/errors.ts';
import { MAX_COUNTER_NAME_BYTES } from '../counters/operations.ts';
import { MAX_TTL_MS } from '../maps/operations.ts';
import { checkOptions, required, type Rule, type Rules, wholeNumber } from '../../util/check-options.ts';
import { warnOnce } from '../../util/warn-once.ts';
import { Counter } from '../counters/client/counter.ts';
import { ReplicatedMap } from '../maps/client/replicated-map.ts';
import type { CommandOptions } from '../../client/options.ts';
import type { PartCalls } from '../../client/part-calls.ts';

/** Options of `client.rateLimiter`. */
export interface RateLimit {
  /** How many calls each key may make in a window. */
  readonly limit: number;
  /** Length of a window. It begins with the first call of a key. */
  readonly perMs: number;
}

/** The answer of a rate limiter to one call. */
export interface Allowance {
  /** Whether this call is within the limit. */
  readonly allowed: boolean;
  /** How many more calls this window allows. */
  readonly remaining: number;
  /** Time until the window ends. */
  readonly resetMs: number;
}

const RULES: Rules<RateLimit> = {
  limit: required(wholeNumber(1)),
  perMs: required(wholeNumber(1, MAX_TTL_MS)),
};
/** With a slash in a name, two limiters could mean the same counter. */
const NAME: Rule = {
  form: 'a string of 1 to 128 bytes without a slash',
  fits: (value) => typeof value === 'string' && /^[^/]+$/.test(value) && Buffer.byteLength(value) <= 128,
};

/** The errors of a cluster without maps, and of a program that may use only counters. */
const NO_MAP = new Set(['BAD_COMMAND', 'UNSUPPORTED', 'UNAUTHORIZED']);
const MAX_KNOWN_NAMES = 10_000;
/** For each client: the window that each name was first used with. Programs often make a handle for each request. */
const firstWindows = new WeakMap<PartCalls, Map<string, number>>();

/**
 * Limits how often each key may do something, counted over all replicas in the counters `limit:NAME/KEY`. Made by
 * `client.rateLimiter(name, { limit, perMs })`, which sends no request.
 *
 * Those counters belong to the window that the name was first used with, which the map `limit:NAME` records. Any other
 * window counts in `limit:NAME@WINDOWms/KEY`.
 *
 * @example
 * const { allowed, resetMs } = await client.rateLimiter('logins', { limit: 5, perMs: 60_000 }).take(user);
 */
export class RateLimiter {
  readonly name: string;
  readonly #calls: PartCalls;
  readonly #rule: RateLimit;

  /** @internal Use `client.rateLimiter`. */
  constructor(calls: PartCalls, name: string, rule: RateLimit) {
    checkOptions({ name }, { name: required(NAME) });
    checkOptions(rule, RULES);
    this.name = name;
    this.#calls = calls;
    this.#rule = { ...rule };
  }

  /** Counts one call of `key`. A call that is refused does not prolong the window. */
  async take(key: string, options?: CommandOptions): Promise<Allowance> {
    const { limit, perMs } = this.#rule;
    const counter = this.#counterOf(key, this.#firstWindowMs ?? (await this.#findFirstWindow(options)));
    const { value, remainingMs } = await counter.addExpiring(1, perMs, options);
    return { allowed: value <= limit, remaining: Math.max(0, limit - value), resetMs: remainingMs };
  }

  /** Ends the window of `key`, for example after a successful login. */
  async reset(key: string, options?: CommandOptions): Promise<void> {
    await this.#counterOf(key, this.#firstWindowMs ?? (await this.#findFirstWindow(options))).delete(options);
  }

  get #firstWindowMs(): number | undefined {
    return firstWindows.get(this.#calls)?.get(this.name);
  }

  async #findFirstWindow(options: CommandOptions | undefined): Promise<number> {
    const { perMs } = this.#rule;
    const map = new ReplicatedMap<number>(this.#calls, `limit:${this.name}`);
    const how = { signal: options?.signal, timeoutMs: options?.timeoutMs };
    let firstMs = perMs;
    try {
      await map.put('perMs', perMs, { ...how, ifRevision: 0 });
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      if (error.code === 'CONFLICT') firstMs = (await map.get('perMs', how)) ?? perMs;
      else if (NO_MAP.has(error.code)) {
        firstMs = this.#firstWindowMs ?? perMs;
        if (error.code === 'UNAUTHORIZED')
          warnOnce(
            'CORDWOOD_RATE_LIMITER',
            `the rate limiter ${JSON.stringify(this.name)} cannot keep apart the windows of different programs: ${error.message}`,
          );
      }
      // The call has not been counted, whatever has become of the put.
      else throw new CordwoodError(error.code, error.message, { outcome: 'not_applied', cause: error });
    }
    const known = firstWindows.get(this.#calls) ?? new Map<string, number>();
    if (known.size >= MAX_KNOWN_NAMES) known.clear();
    firstWindows.set(this.#calls, known.set(this.name, firstMs));
    return firstMs;
  }

  #counterOf(key: string, firstWindowMs: number): Counter {
    if (typeof key !== 'string')
      throw badArgument(new TypeError(`a key must be a string, not ${typeof key}`));
    const { perMs } = this.#rule;
    const prefix = `limit:${this.name}${perMs === firstWindowMs ? '' : `@${perMs}ms`}/`;
    const name = prefix + key;
    if (Buffer.byteLength(name) <= MAX_COUNTER_NAME_BYTES) return new Counter(this.#calls, name);
    // Keys often come from requests, and a long one must not turn the limit into an error.
    return new Counter(this.#calls, prefix + createHash('sha256').update(key).digest('hex'));
  }
}
