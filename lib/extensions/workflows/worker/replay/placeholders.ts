/** Limits the depth of a placeholder, so that code that follows links, as in `while (page.next)`, ends. */
const MAX_DEPTH = 6;

/** A value that has every property and method, and is an empty list. Awaiting it or passing it on does not read it. */
export function opaque(depth = 0): unknown {
  if (depth === MAX_DEPTH) return undefined;
  return new Proxy(() => undefined, {
    apply: () => opaque(depth + 1),
    has: () => true,
    get(_target, key) {
      if (key === 'then') return undefined;
      if (key === Symbol.toPrimitive || key === 'toJSON') return () => 1;
      if (key === Symbol.iterator) return () => [].values();
      if (key === 'length' || key === 'size') return 0;
      return typeof key === 'symbol' ? undefined : opaque(depth + 1);
    },
  });
}
