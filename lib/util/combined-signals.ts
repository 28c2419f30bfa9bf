/**
 * Returns the signals that `AbortSignal.any` has combined with `signal`, which must not have aborted yet. Node has no public
 * way to ask, so the result is empty if its internals change.
 */
export function combinedWith(signal: AbortSignal): AbortSignal[] {
  return linked(signal, 'kDependantSignals').flatMap((combined) => linked(combined, 'kSourceSignals'));
}

function linked(signal: AbortSignal, field: string): AbortSignal[] {
  const key = Object.getOwnPropertySymbols(signal).find(({ description }) => description === field);
  const references = Object(key && Reflect.get(signal, key)) as Iterable<Partial<WeakRef<AbortSignal>>>;
  return Array.from(references).flatMap((reference) => reference.deref?.() ?? []);
}
