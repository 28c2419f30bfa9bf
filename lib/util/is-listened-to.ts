import { getEventListeners } from 'node:events';

const withDependents = new WeakSet<AbortSignal>();

/** How the runtime reveals that `AbortSignal.any` has used a signal. It adds no listener, and no public API tells. */
type Evidence = 'property' | 'getter' | 'none';
let evidence: Evidence | undefined;
let timeoutKey: symbol | undefined;

/** Records that another signal has been derived from this one. */
export function noteDependent(signal: AbortSignal): void {
  withDependents.add(signal);
}

/** Returns a controller whose signal can be passed to `isListenedTo`. */
export function observableController(): AbortController {
  const controller = new AbortController();
  if ((evidence ??= probe()) === 'getter') addGetter(controller.signal);
  return controller;
}

/** Whether an abort of this signal may reach anything: a listener, or a signal derived from it. In doubt, it may. */
export function isListenedTo(signal: AbortSignal): boolean {
  return evidence === 'none' || getEventListeners(signal, 'abort').length > 0 || hasDependents(signal);
}

function hasDependents(signal: AbortSignal): boolean {
  return withDependents.has(signal) || symbolOf(signal, 'kDependantSignals') !== undefined;
}

/** Both kinds of evidence are internals of Node, so neither is trusted before it has been seen to work. */
function probe(): Evidence {
  const { signal } = new AbortController();
  AbortSignal.any([signal]);
  if (hasDependents(signal)) return 'property';
  addGetter(signal);
  AbortSignal.any([signal]);
  return hasDependents(signal) ? 'getter' : 'none';
}

/** Node 24.16 changes nothing in the source of a derived signal, but asks whether it is a timeout. */
function addGetter(signal: AbortSignal): void {
  timeoutKey ??= symbolOf(AbortSignal.timeout(0), 'kTimeout');
  if (timeoutKey === undefined) return;
  const get = (): boolean => {
    noteDependent(signal);
    return false;
  };
  Object.defineProperty(signal, timeoutKey, { get, set: () => undefined });
}

function symbolOf(signal: AbortSignal, name: string): symbol | undefined {
  return Object.getOwnPropertySymbols(signal).find(({ description }) => description === name);
}
