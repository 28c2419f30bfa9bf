import { AsyncLocalStorage } from 'node:async_hooks';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import type { ServiceDefinition } from '../node/services/node-service.ts';
import { type ReplayCheck, replayChecks } from '../util/replay-checks.ts';

type Source = (...given: unknown[]) => unknown;

const watched = new AsyncLocalStorage<{ found?: string }>();
let watchers = 0;
let restores: (() => void)[] = [];

/** Wraps a function so that it notes its calls from a watched replay. Returns what undoes that. */
function spyOn(owner: object, key: string, label: string, isClock = false): () => void {
  const original = Reflect.get(owner, key) as Source;
  const note = (): void => {
    const replay = watched.getStore();
    if (replay === undefined) return;
    const caller = new Error().stack?.split('\n')[3]?.trim() ?? '';
    // Loggers read the clock, and decide nothing by it.
    if (!isClock || !/node_modules|\bnode:/.test(caller)) replay.found ??= `${label} ${caller}`;
  };
  const spy = new Proxy(original, {
    apply(target, self, given: unknown[]) {
      note();
      return Reflect.apply(target, self, given);
    },
    construct(target, given, newTarget) {
      if (given.length === 0) note();
      return Reflect.construct(target, given, newTarget) as object;
    },
  });
  Reflect.set(owner, key, spy);
  return () => {
    if (Reflect.get(owner, key) === spy) Reflect.set(owner, key, original);
  };
}

/** A replay a moment later mostly takes the same course, and an id that only a step reads leaves no trace. So calls are watched. */
const watchReplay: ReplayCheck = async (replay) => {
  if (watchers++ === 0) {
    restores = [
      spyOn(Date, 'now', 'Date.now()', true),
      spyOn(globalThis, 'Date', 'new Date()', true),
      spyOn(Math, 'random', 'Math.random()'),
      ...['randomUUID', 'randomBytes', 'randomInt', 'randomFillSync'].map((key) =>
        spyOn(crypto, key, `${key}()`),
      ),
      ...['randomUUID', 'getRandomValues'].map((key) => spyOn(crypto.webcrypto, key, `crypto.${key}()`)),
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
