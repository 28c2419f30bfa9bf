// The server, job leases and BullMQ use Node's own clocks and timers. Here these are replaced, so that such code runs
// unchanged in the simulator. A timer belongs to the simulated process that set it, and stops and dies with it.
import crypto from 'node:crypto';
import { performance } from 'node:perf_hooks';
import timers from 'node:timers';
import promisedTimers from 'node:timers/promises';
import type { Random } from '../../../../lib/core/random.ts';
import { SimRuntime } from '../../../../lib/testing/cluster/sim-runtime.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import type { Replacements } from './replacements.ts';

type Callback = (...inputs: unknown[]) => void;

const pending = new WeakMap<SimRuntime, Set<VirtualTimer>>();

/** Returns where the timers that would keep a process from exiting were set. */
export function timersOf(owner: SimRuntime): string[] {
  return [...(pending.get(owner) ?? [])].filter((timer) => timer.hasRef()).map(String);
}

/** What `setTimeout`, `setInterval` and `setImmediate` return. */
class VirtualTimer {
  readonly #owner: SimRuntime;
  readonly #callback: () => void;
  /** Null for an immediate. */
  readonly #delayMs: number | null;
  readonly #repeats: boolean;
  #hasRef = true;
  #cancel = (): void => undefined;

  constructor(owner: SimRuntime, callback: () => void, delayMs: number | null, repeats = false) {
    this.#owner = owner;
    this.#callback = callback;
    this.#delayMs = delayMs;
    this.#repeats = repeats;
    this.refresh();
  }

  refresh(): this {
    this.#cancel();
    const all = pending.get(this.#owner) ?? new Set();
    pending.set(this.#owner, all.add(this));
    const fire = (): void => {
      if (!all.delete(this)) return;
      if (this.#repeats) this.refresh();
      this.#callback();
    };
    if (this.#delayMs === null) this.#owner.defer(fire);
    else this.#cancel = this.#owner.timer(this.#delayMs, fire);
    return this;
  }

  close(): void {
    this.#cancel();
    pending.get(this.#owner)!.delete(this);
  }

  ref(): this {
    this.#hasRef = true;
    return this;
  }

  unref(): this {
    this.#hasRef = false;
    return this;
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  toString(): string {
    return `a timer of ${this.#delayMs ?? 0} ms`;
  }
}

/** Replaces clocks, timers and random numbers. `current` returns the process that is running. */
export function useVirtualTime(replace: Replacements, current: () => SimRuntime, rng: Random): void {
  const timer =
    (repeats: boolean) =>
    (callback: Callback, ms = 1, ...inputs: unknown[]) =>
      // Like Node, which takes 1 ms for a delay that it cannot represent.
      new VirtualTimer(current(), () => callback(...inputs), ms >= 1 && ms < 2 ** 31 ? ms : 1, repeats);
  const { clearTimeout, clearImmediate } = timers;
  const clear = (original: (handle: never) => void) => (handle: unknown) =>
    handle instanceof VirtualTimer ? handle.close() : original(handle as never);
  const virtual = {
    setTimeout: timer(false),
    setInterval: timer(true),
    setImmediate: (callback: Callback, ...inputs: unknown[]) =>
      new VirtualTimer(current(), () => callback(...inputs), null),
    clearTimeout: clear(clearTimeout),
    clearInterval: clear(clearTimeout),
    clearImmediate: clear(clearImmediate),
  };
  replace.in(timers, virtual);
  replace.in(globalThis, virtual);
  replace.in(promisedTimers, {
    setImmediate: (value: unknown) => new Promise((resolve) => virtual.setImmediate(resolve, value)),
    setTimeout: (ms: number, value: unknown, { signal, ref }: { signal?: AbortSignal; ref?: boolean } = {}) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted();
        const abort = (): void => {
          handle.close();
          reject(signal!.reason as Error);
        };
        const handle = virtual.setTimeout(() => {
          signal?.removeEventListener('abort', abort);
          resolve(value);
        }, ms);
        if (ref === false) handle.unref();
        signal?.addEventListener('abort', abort, { once: true });
      }),
  });
  replace.in(AbortSignal, {
    timeout(ms: number) {
      const late = new AbortController();
      virtual.setTimeout(() => late.abort(new DOMException('timed out', 'TimeoutError')), ms).unref();
      return late.signal;
    },
  });

  const wallNow = (): number => Math.floor(current().wallNow());
  replace.in(performance, { now: () => current().now() });
  replace.in(Date, { now: wallNow });
  replace.in(globalThis, {
    Date: new Proxy(Date, {
      construct: (real, inputs, target) =>
        Reflect.construct(real, inputs.length === 0 ? [wallNow()] : inputs, target) as Date,
    }),
  });
  replace.in(systemRuntime, {
    wallNow,
    uptimeMs: () => current().uptimeMs(),
    thread: current,
    busyMs: () => 0,
    waitedMs: () => 0,
  });

  const randomBytes = (count: number): Buffer =>
    Buffer.from(Array.from({ length: count }, () => rng.next() * 256));
  const randomUUID = (): string =>
    randomBytes(16)
      .toString('hex')
      .replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  replace.in(Math, { random: () => rng.next() });
  replace.in(crypto, { randomBytes, randomUUID });
}

const { setImmediate: realImmediate } = timers;

/** Resolves when every promise and stream callback that an event has caused has run, still as that event's process. */
export function drainCallbacks(): Promise<void> {
  return new Promise((resolve) => {
    realImmediate(() => {
      SimRuntime.current = null;
      resolve();
    });
  });
}
