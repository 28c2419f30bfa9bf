import type { IncomingMessage } from 'node:http';

export const TEXT = 'text/plain; charset=utf-8';
export const JSON_TYPE = 'application/json';
export const BYTES = 'application/octet-stream';

/** Returns the content type of a request without parameters, in lower case; empty if it has none. */
export function contentTypeOf({ headers }: IncomingMessage): string {
  return (headers['content-type'] ?? '').split(';', 1)[0]!.trim().toLowerCase();
}

/** The forms of a reply: one line of text, JSON, or the plain bytes of a value. */
export type Form = 'text' | 'json' | 'bytes';

/** Content types for each form. If a range covers several, it means the first. */
const TYPES: readonly (readonly [Form, type: string])[] = [
  ['json', JSON_TYPE],
  ['text', 'text/plain'],
  ['bytes', BYTES],
];

interface MediaRange {
  readonly type: string;
  readonly weight: number;
  readonly place: number;
}

/**
 * Returns the form an `Accept` header asks for: the one with the highest weight or, if weights are equal, the one named
 * first. For each form, the most specific range counts (RFC 9110, 12.5.1): in `text/plain;q=0.1, *\/*` the first range
 * gives text a low weight. If no form is acceptable, the answer comes in its usual form.
 */
export function formOf(accept: string | undefined, otherwise: Form): Form {
  if (accept === undefined || accept === '*/*') return otherwise;
  const ranges = accept.split(',').map(mediaRange);
  let best = otherwise;
  let bestRange: MediaRange | null = null;
  // The usual form is checked first, so that it wins a tie.
  for (const [form, type] of TYPES.toSorted(
    ([a], [b]) => Number(b === otherwise) - Number(a === otherwise),
  )) {
    const range = rangeOf(type, ranges);
    if (range === null || !(range.weight > 0)) continue;
    const isBetter =
      bestRange === null ||
      range.weight > bestRange.weight ||
      (range.weight === bestRange.weight && range.place < bestRange.place);
    if (!isBetter) continue;
    best = form;
    bestRange = range;
  }
  return best;
}

function mediaRange(text: string, place: number): MediaRange {
  const [type = '', ...parameters] = text.split(';').map((part) => part.trim().toLowerCase());
  const q = parameters.find((parameter) => parameter.startsWith('q='));
  return { type, weight: q === undefined ? 1 : Number(q.slice(2)), place };
}

/** Returns the most specific range for a type; null if there is none. */
function rangeOf(type: string, ranges: readonly MediaRange[]): MediaRange | null {
  const family = `${type.slice(0, type.indexOf('/'))}/*`;
  for (const wanted of [type, family, '*/*']) {
    const range = ranges.find((each) => each.type === wanted);
    if (range !== undefined) return range;
  }
  return null;
}
