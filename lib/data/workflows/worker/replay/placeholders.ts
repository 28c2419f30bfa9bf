/** Code that follows links, as in `while (page.next)`, must come to an end. */
const MAX_DEPTH = 6;

/** A value that has every property and method, and is an empty list. */
function anything(depth = 0): unknown {
  if (depth === MAX_DEPTH) return undefined;
  return new Proxy(() => undefined, {
    apply: () => anything(depth + 1),
    get(_target, key) {
      if (key === Symbol.toPrimitive || key === 'toJSON') return () => 1;
      if (key === Symbol.iterator) return () => [].values();
      if (key === 'length' || key === 'size') return 0;
      return key === 'then' || typeof key === 'symbol' ? undefined : anything(depth + 1);
    },
  });
}

/**
 * What a dry run gives the code in place of the results of new steps, one kind after the other. If the code then comes to
 * all stored steps, it has both these and the new ones, so nothing was renamed or replaced. No placeholder is ever stored.
 */
export const PLACEHOLDERS: readonly (() => unknown)[] = [anything, () => ({}), () => undefined];
