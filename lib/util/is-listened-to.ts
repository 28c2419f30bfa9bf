import { getEventListeners } from 'node:events';

/** Whether an abort of this signal reaches anything: a listener, or a signal made by `AbortSignal.any`. */
export function isListenedTo(signal: AbortSignal): boolean {
  if (getEventListeners(signal, 'abort').length > 0) return true;
  // Node's `AbortSignal.any` adds no listener, and leaves no other trace.
  return Object.getOwnPropertySymbols(signal).some(({ description }) => description === 'kDependantSignals');
}
