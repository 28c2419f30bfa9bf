import { AsyncLocalStorage } from 'node:async_hooks';

/** A function whose results differ from call to call. */
export interface Source {
  readonly owner: object;
  readonly key: string;
  readonly label: string;
  readonly isClock?: true;
}

export interface SourceCalls {
  /** The first source that was called, and from where. */
  found?: string;
}

export const CLOCKS_AND_DICE: readonly Source[] = [
  { owner: Date, key: 'now', label: 'Date.now()', isClock: true },
  { owner: globalThis, key: 'Date', label: 'new Date()', isClock: true },
  { owner: Math, key: 'random', label: 'Math.random()' },
];

const watched = new AsyncLocalStorage<SourceCalls>();
const spies = new Map<Source, { watchers: number; readonly restore: () => void }>();

/** Notes whether `code` calls one of the sources. They are wrapped while it runs, and return what they always do. */
export async function watchSources<Result>(
  sources: readonly Source[],
  code: (calls: SourceCalls) => Promise<Result>,
): Promise<Result> {
  for (const source of sources) {
    if (!spies.has(source)) spies.set(source, { watchers: 0, restore: spyOn(source) });
    spies.get(source)!.watchers++;
  }
  const calls: SourceCalls = {};
  try {
    return await watched.run(calls, code, calls);
  } finally {
    for (const source of sources) {
      if (--spies.get(source)!.watchers > 0) continue;
      spies.get(source)!.restore();
      spies.delete(source);
    }
    if (spies.size === 0) watched.disable();
  }
}

/** Returns what undoes it. */
function spyOn({ owner, key, label, isClock }: Source): () => void {
  const original = Reflect.get(owner, key) as (...given: unknown[]) => unknown;
  const note = (): void => {
    const calls = watched.getStore();
    if (calls === undefined) return;
    const caller = new Error().stack?.split('\n')[3]?.trim() ?? '';
    // Loggers read the clock, and decide nothing by it.
    if (isClock !== true || !/node_modules|\bnode:/.test(caller)) calls.found ??= `${label} ${caller}`;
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
