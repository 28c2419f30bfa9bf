import { warnProcess } from './warn-once.ts';

/** The calls that do take an option which is often given to their handle. */
const ADVICE: ReadonlyMap<string, string> = new Map([
  ['client.stack maxSize', 'pass it to each push()'],
  ['client.stack dropOldest', 'pass it to each push()'],
  ['client.queue maxTries', 'pass it to each push()'],
  ['client.map ttlMs', 'pass it to each put()'],
  ['client.counter ttlMs', 'pass it to add()'],
  ['client.lock ttlMs', 'pass it to acquire() or run()'],
  ['client.semaphore ttlMs', 'pass it to acquire() or run()'],
]);

/** Bounds the output and the memory of a program that passes its own data in place of options. */
const MAX_WARNINGS = 100;
const warned = new Set<string>();

/**
 * Warns of each option that `call`, a function that returns a handle, ignores. Programs that pass such options have always
 * run, so the call may neither fail nor begin to obey them. Only an object has options: `names.map(call)` passes an index.
 */
export function warnOfHandleOptions(call: string, options: unknown, known: readonly string[] = []): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return;
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || known.includes(name)) continue;
    const topic = `${call} ${name}`;
    if (warned.has(topic) || warned.size === MAX_WARNINGS) continue;
    warned.add(topic);
    const taken = known.length === 0 ? 'no options' : `only ${known.join(' and ')}`;
    const advice = ADVICE.get(topic) ?? 'remove it, or pass it to a method that supports it';
    warnProcess(
      'CORDWOOD_HANDLE_OPTION',
      `the option ${name} has no effect, because ${call}() takes ${taken}: ${advice}`,
    );
  }
}
