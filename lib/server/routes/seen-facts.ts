import { CordwoodError } from '../../../protocol/errors.ts';
import type { Fields, Operation, Result } from '../../../protocol/operations/operation.ts';
import { malformed } from '../../operations/operation-request.ts';
import { runOperation } from '../../operations/run-operation.ts';
import type { Request } from './http-request.ts';

/*
 * A destructive request of the dashboard says what the operator has seen, as in `?seen={"state":"failed"}`. The node reads
 * these facts again, and refuses the request if one differs. The parameter is not a part of the public API.
 */

export const SEEN = 'seen';

export type Facts = Readonly<Record<string, unknown>>;

/** The present state of what a request would change. */
export interface Present {
  readonly facts: Facts;
  /** Further fields of the command, which keep it from what changes between the check and its commit. */
  readonly limits?: Fields | undefined;
}

export interface FactReader {
  /** Resolves to the result of a linearizable query, with the caller's permissions. */
  readonly read: (operation: Operation, fields: Fields) => Promise<Result>;
  /** See `PartCalls.level`. A limit that needs a higher level would finalize an upgrade. */
  readonly level: (part: string) => number;
}

export type ReadPresent = (fields: Fields, reader: FactReader) => Promise<Present>;

/** Returns null if the request has no such parameter. */
export function seenIn({ query }: Request): Facts | null {
  const given = query.getAll(SEEN);
  if (given.length === 0) return null;
  try {
    const seen: unknown = JSON.parse(given[0]!);
    if (given.length === 1 && seen instanceof Object && Object.keys(seen).length > 0) return seen as Facts;
  } catch {
    // The message below says what is expected.
  }
  throw malformed(`${SEEN} must be one JSON object that is not empty`);
}

/** @throws CordwoodError `CONFLICT` unless all of `seen` still holds */
export function checkSeen(seen: Facts, present: Facts): void {
  const name = Object.keys(seen).find((each) => seen[each] !== present[each]);
  if (name === undefined) return;
  const [was, is] = [seen, present].map((facts) => JSON.stringify(facts[name] ?? null).slice(0, 100));
  throw changedSince(`"${name}" was ${was}, and is now ${is}`);
}

export function changedSince(how: string): CordwoodError {
  return new CordwoodError(
    'CONFLICT',
    `Nothing was done, because this has changed since it was shown: ${how}. Look at it again.`,
  );
}

/** Checks `seen`, and resolves to the further fields of the command. */
export async function limitsAfterCheck(
  { client, call }: Request,
  seen: Facts,
  fields: Fields,
  readPresent: ReadPresent,
): Promise<Fields | undefined> {
  const options = { timeoutMs: call.timeoutMs, signal: call.signal };
  const { facts, limits } = await readPresent(fields, {
    read: async (operation, given) => (await runOperation(client, { operation, fields: given }, options))!,
    level: (part) => client.partCalls.level(part),
  });
  checkSeen(seen, facts);
  return limits;
}
