import type { Fields } from '../../../../protocol/operations/operation.ts';

/**
 * Returns an empty array for the state of one attempt.
 *
 * V8 notes how long the objects from each literal live. Transactions that begin together are all alive at the first
 * collections, so V8 would create every later `[]` of theirs in the old generation. There it keeps the whole attempt alive
 * until the next full collection, which doubles the client's CPU. V8 keeps no such notes on rest parameters, nor on classes.
 */
export function shortLivedArray<T>(...none: T[]): T[] {
  return none;
}

/** The fields of the steps that are written by hand. */
export class PlainFields implements Fields {
  readonly [field: string]: unknown;
  readonly name: string;
  readonly key: string | undefined;
  readonly value: Uint8Array | undefined;
  readonly revision: number | undefined;

  constructor(name: string, key?: string, value?: Uint8Array, revision?: number) {
    this.name = name;
    this.key = key;
    this.value = value;
    this.revision = revision;
  }
}
