/** Code that follows links, as in `while (page.next)`, must come to an end. */
const MAX_DEPTH = 6;

/** Makes what a dry run gives the code in place of the result of a new step. It is never stored. */
export type Placeholder = (onRead: () => void) => unknown;

/** A value that has every property and method, and is an empty list. Awaiting it or passing it on does not read it. */
export function opaque(onRead: () => void, depth = 0): unknown {
  if (depth === MAX_DEPTH) return undefined;
  return new Proxy(() => undefined, {
    apply: () => opaque(onRead, depth + 1),
    has: () => (onRead(), true),
    ownKeys: (target) => (onRead(), Reflect.ownKeys(target)),
    get(_target, key) {
      if (key === 'then') return undefined;
      onRead();
      if (key === Symbol.toPrimitive || key === 'toJSON') return () => 1;
      if (key === Symbol.iterator) return () => [].values();
      if (key === 'length' || key === 'size') return 0;
      return typeof key === 'symbol' ? undefined : opaque(onRead, depth + 1);
    },
  });
}
