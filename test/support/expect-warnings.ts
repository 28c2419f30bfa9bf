import { setImmediate } from 'node:timers/promises';
import type { Ending } from './ending.ts';

/**
 * Keeps Node from printing process warnings with these codes or names until the test ends. Other warnings are still
 * printed, and listeners that the test adds later receive every warning.
 */
export function expectWarnings(t: Ending, ...expected: string[]): void {
  const printers = process.listeners('warning');
  const filter = (warning: Error & { code?: string }): void => {
    if (!expected.includes(warning.code ?? warning.name)) for (const print of printers) print(warning);
  };
  process.removeAllListeners('warning').on('warning', filter);
  t.teardown(async () => {
    // Node delivers warnings asynchronously.
    await setImmediate();
    process.off('warning', filter);
    for (const print of printers) process.on('warning', print);
  });
}
