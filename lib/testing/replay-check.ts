import { AsyncLocalStorage } from 'node:async_hooks';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import perfHooks, { performance } from 'node:perf_hooks';
import type { ServiceDefinition } from '../node/4-serve-requests/services/node-service.ts';
import { type ReplayCheck, replayChecks } from '../util/replay-checks.ts';

type Source = (...given: unknown[]) => unknown;

const watched = new AsyncLocalStorage<{ found?: string }>();
let watchers = 0;
let restores: (() => void)[] = [];

/** Functions of one object that return another value each time. */
interface Sources {
  /** A build of Node.js may lack it, or some of its functions. */
  readonly owner: object | undefined;
  /** What stands before a key in a call. */
  readonly prefix: string;
  readonly keys: readonly string[];
  readonly isClock?: true;
}

function allSources(): Sources[] {
  const { Temporal } = globalThis as { readonly Temporal?: { readonly Now: object } };
  const now = ['instant', 'plainDateISO', 'plainDateTimeISO', 'plainTimeISO', 'zonedDateTimeISO'];
  // Each takes a callback, and has a twin that does not.
  const generators = ['generateKey', 'generateKeyPair', 'generatePrime', 'randomFill'];
  const random = ['randomBytes', 'randomInt', 'randomUUID', 'randomUUIDv7', 'encapsulate', 'publicEncrypt'];
  const aliases = ['prng', 'pseudoRandomBytes', 'rng'];
  const exchanges = [crypto.DiffieHellman, crypto.DiffieHellmanGroup, crypto.ECDH] as {
    readonly prototype: object;
  }[];
  return [
    { owner: Date, prefix: 'Date.', keys: ['now'], isClock: true },
    { owner: Temporal?.Now, prefix: 'Temporal.Now.', keys: now, isClock: true },
    {
      owner: performance,
      prefix: 'performance.',
      keys: ['now', 'mark', 'measure', 'eventLoopUtilization'],
      isClock: true,
    },
    { owner: process.hrtime, prefix: 'process.hrtime.', keys: ['bigint'], isClock: true },
    {
      owner: process,
      prefix: 'process.',
      keys: ['hrtime', 'uptime', 'cpuUsage', 'threadCpuUsage', 'resourceUsage'],
      isClock: true,
    },
    { owner: perfHooks, prefix: '', keys: ['eventLoopUtilization'], isClock: true },
    { owner: os, prefix: 'os.', keys: ['uptime'], isClock: true },
    { owner: Math, prefix: 'Math.', keys: ['random'] },
    {
      owner: crypto,
      prefix: '',
      keys: [...random, ...aliases, ...generators.flatMap((key) => [key, `${key}Sync`])],
    },
    { owner: crypto.webcrypto, prefix: 'crypto.', keys: ['randomUUID', 'getRandomValues'] },
    {
      owner: crypto.subtle,
      prefix: 'crypto.subtle.',
      keys: ['generateKey', 'encapsulateBits', 'encapsulateKey'],
    },
    ...exchanges.map(({ prototype }) => ({ owner: prototype, prefix: '', keys: ['generateKeys'] })),
  ];
}

/** Returns a function that acts like `original`, and notes its calls from a watched replay if `counts` accepts their arguments. */
function spyOf(
  original: Source,
  label: string,
  isClock: boolean,
  counts?: (given: unknown[], isNew: boolean) => boolean,
): Source {
  const note = (given: unknown[], isNew: boolean): void => {
    const replay = watched.getStore();
    if (replay === undefined || counts?.(given, isNew) === false) return;
    const caller = new Error().stack?.split('\n')[3]?.trim() ?? '';
    // Loggers read the clock, and decide nothing by it.
    if (!isClock || !/node_modules|\bnode:/.test(caller)) replay.found ??= `${label} ${caller}`;
  };
  return new Proxy(original, {
    apply(target, self, given: unknown[]) {
      note(given, false);
      return Reflect.apply(target, self, given);
    },
    construct(target, given: unknown[], newTarget) {
      note(given, true);
      return Reflect.construct(target, given, newTarget) as object;
    },
  });
}

/** Replaces a function with its spy. Returns what undoes that. */
function spyOn(
  owner: object,
  key: string,
  ...how: [string, boolean, Parameters<typeof spyOf>[3]?]
): () => void {
  const original = Reflect.get(owner, key) as Source | undefined;
  if (original === undefined) return () => undefined;
  const isOwn = Object.hasOwn(owner, key);
  const spy = spyOf(original, ...how);
  Reflect.set(owner, key, spy);
  return () => {
    if (Reflect.get(owner, key) !== spy) return;
    if (isOwn) Reflect.set(owner, key, original);
    else Reflect.deleteProperty(owner, key);
  };
}

/** Without a date, a formatter shows the current time. Its `format` is a getter, which returns a bound function. */
function spyOnFormats(): (() => void)[] {
  const { prototype } = Intl.DateTimeFormat;
  const lacksDate = ([date]: unknown[]): boolean => date === undefined;
  const format = Object.getOwnPropertyDescriptor(prototype, 'format')!;
  Object.defineProperty(prototype, 'format', {
    get(this: Intl.DateTimeFormat): Source {
      return spyOf(format.get!.call(this) as Source, 'DateTimeFormat.format()', true, lacksDate);
    },
  });
  return [
    () => void Object.defineProperty(prototype, 'format', format),
    spyOn(prototype, 'formatToParts', 'DateTimeFormat.formatToParts()', true, lacksDate),
  ];
}

/** A replay a moment later mostly takes the same course, and an id that only a step reads leaves no trace. So calls are watched. */
const watchReplay: ReplayCheck = async (replay) => {
  if (watchers++ === 0) {
    restores = [
      ...allSources().flatMap(({ owner, prefix, keys, isClock = false }) =>
        owner === undefined ? [] : keys.map((key) => spyOn(owner, key, `${prefix}${key}()`, isClock)),
      ),
      spyOn(globalThis, 'Date', 'new Date()', true, (given, isNew) => !isNew || given.length === 0),
      ...spyOnFormats(),
    ];
    syncBuiltinESMExports();
  }
  const calls: { found?: string } = {};
  try {
    await watched.run(calls, replay);
    return calls.found;
  } finally {
    if (--watchers === 0) {
      for (const restore of restores) restore();
      syncBuiltinESMExports();
      watched.disable();
    }
  }
};

/** Implements `replayWorkflows` of a test node, for the workers in its process. */
export const replayCheck: ServiceDefinition = {
  name: 'replay-check',
  create: ({ clusterId }) => {
    replayChecks.set(clusterId, watchReplay);
    return { stop: () => void replayChecks.delete(clusterId) };
  },
};
