import { getEventListeners } from 'node:events';

const withDependents = new WeakSet<AbortSignal>();

/** Records that another signal has been derived from this one. */
export function noteDependent(signal: AbortSignal): void {
  withDependents.add(signal);
}

/** Whether an abort of this signal reaches anything: a listener, or a signal derived from it. */
export function isListenedTo(signal: AbortSignal): boolean {
  if (getEventListeners(signal, 'abort').length > 0 || withDependents.has(signal)) return true;
  // Node's `AbortSignal.any` adds no listener, and leaves no other trace.
  return Object.getOwnPropertySymbols(signal).some(({ description }) => description === 'kDependantSignals');
}
