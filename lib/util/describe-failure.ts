import { inspect } from 'node:util';

const MAX_DEPTH = 4;
const MAX_ERRORS = 3;

/**
 * Describes whatever was thrown, with its causes. The message alone often says nothing: `fetch` fails with "fetch
 * failed", and a refused connection to a host with two addresses is an `AggregateError` without any.
 */
export function describeFailure(thrown: unknown, depth = 0): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown);
  try {
    const { message, name, code, cause, errors } = thrown as Record<string, unknown>;
    if (typeof message !== 'string') return inspect(thrown, { breakLength: Infinity, compact: true });
    const own = message || [name, code].filter((part) => typeof part === 'string').join(' ');
    if (depth === MAX_DEPTH) return own;
    const inner = [...(Array.isArray(errors) ? (errors as unknown[]).slice(0, MAX_ERRORS) : []), cause]
      .filter((one) => one !== undefined && one !== null)
      .map((one) => describeFailure(one, depth + 1))
      // Wrappers often quote their cause.
      .filter((text) => !own.includes(text));
    return inner.length === 0 ? own : `${own}: ${inner.join('; ')}`;
  } catch {
    return 'an error that cannot be read';
  }
}
