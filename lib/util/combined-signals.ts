const reported = new WeakSet<AbortSignal>();

/**
 * Returns the signals that `AbortSignal.any` has combined with `signal`, which is about to abort. Node has no public way to
 * ask, so the result is empty if its internals change.
 *
 * Each combination is reported once. Otherwise, aborting n signals that are in n combinations would take n³ steps.
 */
export function combinedWith(signal: AbortSignal): AbortSignal[] {
  const combinations = linked(signal, 'kDependantSignals').filter((combined) => !reported.has(combined));
  for (const combined of combinations) reported.add(combined);
  return combinations.flatMap((combined) => linked(combined, 'kSourceSignals'));
}

function linked(signal: AbortSignal, field: string): AbortSignal[] {
  const key = Object.getOwnPropertySymbols(signal).find(({ description }) => description === field);
  const references = Object(key && Reflect.get(signal, key)) as Iterable<Partial<WeakRef<AbortSignal>>>;
  return Array.from(references).flatMap((reference) => reference.deref?.() ?? []);
}
