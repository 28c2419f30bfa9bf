import { writeJson } from '../../json/json-thread.ts';
import { JSON_TYPE } from '../content-types.ts';
import type { Reply } from '../http-reply.ts';

/**
 * An element of a list: the beginning of its JSON text, up to its stored value, and that value if there is one. The
 * beginning is text because lists are long: `beginningOf` takes four times as long as a template.
 */
export type ListElement = readonly [beginning: string, value: Uint8Array | null];

/** Returns the JSON of an object without the closing brace. */
export function beginningOf(fields: object): string {
  return JSON.stringify(fields).slice(0, -1);
}

/**
 * Completes an object that has a stored value. Values become JSON without being decoded, so that large numbers keep
 * their digits.
 *
 * @param after text after the object
 */
export function objectInJson([beginning, value]: ListElement, after = ''): Promise<Uint8Array> {
  if (value === null) return Promise.resolve(Buffer.from(`${beginning}}${after}`));
  return writeJson(value, `${beginning},"value":`, `}${after}`);
}

/** The other fields of an object with a list. */
export interface AroundList {
  readonly head?: object;
  /** For example, the position at which the next page begins. */
  readonly tail?: object;
}

/** Writes an object with a list of such objects, and then the text `after`. */
export async function listInJson(
  name: string,
  elements: readonly ListElement[],
  { head = {}, tail = {} }: AroundList,
  after = '',
): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [Buffer.from(JSON.stringify({ ...head, [name]: [] }).slice(0, -2))];
  for (const [i, [beginning, value]] of elements.entries())
    pieces.push(await objectInJson([i === 0 ? beginning : `,${beginning}`, value]));
  const rest = JSON.stringify(tail).slice(1);
  pieces.push(Buffer.from(`]${rest === '}' ? '' : ','}${rest}${after}`));
  return Buffer.concat(pieces);
}

/** Replies with an object with a list. */
export async function listReply(
  name: string,
  elements: readonly ListElement[],
  around: AroundList = {},
): Promise<Reply> {
  return { status: 200, type: JSON_TYPE, body: await listInJson(name, elements, around, '\n') };
}
