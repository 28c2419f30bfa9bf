import { frameKind } from '../../../protocol/client/client-frame.ts';
import { DISCARD_KIND, encodeOwnWrite } from '../../../protocol/client/write-frame.ts';
import { WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { LostRange } from '../../bytes/keyed/discard.ts';

/*
 * A discard gives up lost keys of one part. Only a leader writes it, for an operator; clients cannot send it.
 *
 * | write header | msgpack [namespace or nil, part, [[owner, key, before or nil] …], onlyPauses?, parking?] |
 *
 * A named owner is stored by its name, because a later program may have more collections, and number them differently.
 */

type NamedRange = Omit<LostRange, 'owner'> & { readonly owner: number | string };

export interface Discard {
  readonly namespace: string | undefined;
  readonly part: string;
  readonly ranges: readonly NamedRange[];
  /** The keys stay, and only their timers pause. See `TimerPauses.narrow`. */
  readonly onlyPauses?: boolean;
  /** The keys stay, and the first of each range is parked or restored. See `Parking`. */
  readonly parking?: 'aside' | 'back' | undefined;
}

type Stored = [
  string | null,
  string,
  [number | string, Uint8Array, Uint8Array | null][],
  boolean?,
  Discard['parking']?,
];

export function encodeDiscard({ namespace, part, ranges, onlyPauses, parking }: Discard): Uint8Array {
  const stored: Stored = [
    namespace ?? null,
    part,
    ranges.map(({ owner, key, before }) => [owner, key, before]),
  ];
  if (parking !== undefined) stored.push(true, parking);
  else if (onlyPauses === true) stored.push(true);
  return encodeOwnWrite(DISCARD_KIND, (out) => writeValue(out, stored));
}

/** `bytes[start, end)` is the body of the frame. */
export function decodeDiscard(bytes: Uint8Array, start: number, end: number): Discard {
  const [namespace, part, ranges, onlyPauses = false, parking] = decodeValue(bytes, start, end) as Stored;
  return {
    namespace: namespace ?? undefined,
    part,
    ranges: ranges.map(([owner, key, before]) => ({
      owner,
      key: Buffer.from(key),
      before: before && Buffer.from(before),
    })),
    onlyPauses,
    parking,
  };
}

/** `names` are those of the part's maps. Leaves out the ranges of maps that it does not have. */
export function rangesIn({ ranges }: Discard, names: readonly string[] = []): LostRange[] {
  return ranges
    .map(({ owner, ...keys }) => ({
      owner: typeof owner === 'number' ? owner : names.indexOf(owner),
      ...keys,
    }))
    .filter(({ owner }) => owner >= 0);
}

/** Whether `bytes[start, end)` is a discard. A leader that steps down forwards it with its other unproposed writes. */
export function isDiscard(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > WRITE_HEADER_BYTES && frameKind(bytes, start) === DISCARD_KIND;
}
