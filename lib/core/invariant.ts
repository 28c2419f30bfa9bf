/**
 * Invariants of the core. They are always checked, in production too. A violation means that there is no longer an
 * argument for safety: the node must stop, and the code says which argument broke. The code is for the engineer who
 * looks for the fault in the core; an operator sees that the node has failed.
 */
export type InvariantCode =
  | 'COMMIT_REGRESSED'
  | 'COMMIT_BEYOND_LOG'
  | 'COMMITTED_ENTRY_CONFLICT'
  | 'LOG_RANGE'
  | 'TERM_REGRESSED'
  | 'TWO_LEADERS_IN_TERM'
  | 'LEADER_NOT_DURABLE'
  | 'NEXT_NOT_ABOVE_MATCH'
  | 'TICKET_ORDER';

export class InvariantError extends Error {
  override readonly name = 'InvariantError';
  readonly code: InvariantCode | 'INTERNAL';

  constructor(code: InvariantCode | 'INTERNAL', detail: string) {
    super(`${code}: ${detail}`);
    this.code = code;
  }
}

/**
 * Throws an `InvariantError` unless `condition` holds. Each `%` in `detail` stands for one of the numbers after it. The
 * text is built only on failure, because building it for each call would be wasteful. Invariants outside the core use the
 * code `INTERNAL`, and `detail` identifies them.
 *
 * @example
 * invariant(index <= log.lastIndex, 'COMMIT_BEYOND_LOG', '%, log ends at %', index, log.lastIndex);
 */
export function invariant(
  condition: boolean,
  code: InvariantCode | 'INTERNAL',
  detail: string,
  first?: number,
  second?: number,
  third?: number,
): asserts condition {
  if (!condition) throw new InvariantError(code, filledIn(detail, [first, second, third]));
}

function filledIn(detail: string, numbers: readonly (number | undefined)[]): string {
  let next = 0;
  return detail.replaceAll('%', () => String(numbers[next++]));
}
