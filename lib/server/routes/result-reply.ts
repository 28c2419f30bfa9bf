import { asBuffer, ByteWriter } from '../../../protocol/byte-writer.ts';
import { appendJson, appendText } from '../../../protocol/msgpack/json-writer.ts';
import type { Datum, Result } from '../../../protocol/operations/operation.ts';
import { arrayLength } from '../../bytes/msgpack-in-place.ts';
import {
  convertList,
  ESCAPED_LINES,
  JSON_ELEMENTS,
  LARGE_VALUE_BYTES,
  type ListSyntax,
  PLAIN_LINES,
} from '../../operations/encoded-list.ts';
import { contentStart } from '../../operations/encoded-value.ts';
import type { OperationRequest } from '../../operations/operation-request.ts';
import {
  bareList,
  bareValue,
  cellOf,
  jsonPieces,
  plainText,
  shownOf,
  textLines,
} from '../../operations/show-result.ts';
import { largeValueSteps, listSteps, weightOf } from '../conversions/conversion-steps.ts';
import type { Steps } from '../conversions/conversions.ts';
import { FREE_BYTES } from '../memory/input-memory.ts';
import { type Form, JSON_TYPE, TEXT } from './content-types.ts';
import { type Reply, valueReply } from './http-reply.ts';
import { writeJson } from '../conversions/json-thread.ts';

/* Converts the result of an operation into an HTTP reply. */

/** Used only for small results, so it stays small. */
const scratch = new ByteWriter();

/** Returns the size of a result as `Conversions` counts it; 0 if its reply is only a small copy. */
export function replyWeightOf(asked: OperationRequest, result: Result, form: Form): number {
  const value = copiedValue(asked, result, form);
  return value !== null && value.length <= FREE_BYTES ? 0 : weightOf(result);
}

/** Returns the stored value if the reply is only a copy of its text or bytes. */
export function copiedValue(asked: OperationRequest, result: Result, form: Form): Uint8Array | null {
  const value = isJson(asked, form) ? null : bareValue(asked, result);
  return value !== null && contentStart(value) > 0 ? value : null;
}

/** Converts a small result without a pause. */
export function replyNow(asked: OperationRequest, result: Result, form: Form): Reply | Promise<Reply> {
  if (isJson(asked, form)) return { status: 200, type: JSON_TYPE, body: smallJson(shownOf(asked, result)) };
  const value = bareValue(asked, result);
  if (value !== null) return valueReply(form, value);
  const list = bareList(asked, result);
  if (list !== null) return { status: 200, type: TEXT, body: convertList(list, linesOf(asked)) };
  return { status: 200, type: TEXT, body: textOf(asked, result) };
}

/** Like `replyNow`, in slices. */
export function* replySteps(asked: OperationRequest, result: Result, form: Form): Steps<Reply> {
  const value = isJson(asked, form) ? null : bareValue(asked, result);
  if (value !== null) {
    let reply: Reply;
    yield Promise.resolve(valueReply(form, value)).then((converted) => (reply = converted));
    return reply!;
  }
  const out = new ByteWriter(Math.ceil(1.25 * weightOf(result)));
  const list = bareList(asked, result);
  const { lists } = asked.operation;
  if (isJson(asked, form)) yield* jsonSteps(out, shownOf(asked, result));
  else if (list !== null) yield* listSteps(out, list, linesOf(asked));
  else if (lists === undefined) yield* textSteps(out, asked, result);
  else
    for (const item of result[lists] as Datum[]) {
      yield* textSteps(out, asked, { [lists]: [item] });
      yield;
    }
  const type = isJson(asked, form) ? JSON_TYPE : TEXT;
  return { status: 200, type, body: out.buffer.subarray(0, out.position) };
}

function isJson({ operation }: OperationRequest, form: Form): boolean {
  return form === 'json' || (form === 'bytes' && operation.lists !== undefined);
}

function linesOf({ view }: OperationRequest): ListSyntax {
  return view.isJson === true ? ESCAPED_LINES : PLAIN_LINES;
}

/** A name is answered exactly as it was sent, except among other columns. */
function cellFor({ view }: OperationRequest): typeof cellOf {
  return view.isJson === true ? cellOf : plainText;
}

function textOf(asked: OperationRequest, result: Result, cell = cellFor(asked)): string {
  return textLines(asked, result, cell).reduce((text, line) => `${text}${line}\n`, '');
}

/** Writes the text of a record. A first pass finds the large values that it shows, which are then converted in slices. */
function* textSteps(out: ByteWriter, asked: OperationRequest, result: Result): Steps {
  const cell = cellFor(asked);
  const large = new Map<unknown, ByteWriter>();
  const draft = textOf(asked, result, (datum) => {
    if (!(datum instanceof Uint8Array) || datum.length <= LARGE_VALUE_BYTES) return cell(datum);
    large.set(datum, new ByteWriter(datum.length));
    return '';
  });
  for (const [value, line] of large) yield* largeValueSteps(line, value as Uint8Array, linesOf(asked));
  const converted: typeof cellOf = (datum) => {
    const line = large.get(datum);
    return line === undefined ? cell(datum) : line.buffer.toString(undefined, 0, line.position - 1);
  };
  appendText(out, large.size === 0 ? draft : textOf(asked, result, converted));
}

function smallJson(datum: Datum): string | Uint8Array {
  const pieces = jsonPieces(datum);
  if (pieces.length === 1) return `${pieces[0] as string}\n`;
  scratch.clear();
  for (const piece of pieces)
    if (typeof piece === 'string') appendText(scratch, piece);
    else appendJson(scratch, asBuffer(piece), 0);
  scratch.u8(NEWLINE);
  return Buffer.from(scratch.buffer.subarray(0, scratch.position));
}

const [NEWLINE, OPEN_ARRAY, CLOSE_ARRAY] = [0x0a, 0x5b, 0x5d];

/** An encoded list and a stored array have the same bytes and the same JSON, so both are converted by their elements. */
function* jsonSteps(out: ByteWriter, datum: Datum): Steps {
  for (const piece of jsonPieces(datum)) {
    if (typeof piece === 'string') {
      appendText(out, piece);
      continue;
    }
    if (arrayLength(piece, 0, piece.length) >= 0) {
      out.u8(OPEN_ARRAY);
      yield* listSteps(out, piece, JSON_ELEMENTS);
      out.u8(CLOSE_ARRAY);
    } else if (piece.length > LARGE_VALUE_BYTES) yield* largeValueSteps(out, piece, JSON_ELEMENTS);
    else appendJson(out, asBuffer(piece), 0);
    yield;
  }
  out.u8(NEWLINE);
}

/** Returns the JSON of an event between two texts. Large values are converted by another thread. */
export async function jsonBytes(datum: Datum, before: string, after: string): Promise<string | Uint8Array> {
  const pieces = jsonPieces(datum);
  pieces[0] = before + (pieces[0] as string);
  const last = (pieces.pop() as string) + after;
  if (pieces.length === 0) return last;
  const chunks: Uint8Array[] = [];
  for (let i = 0; i < pieces.length; i += 2)
    chunks.push(
      await writeJson(pieces[i + 1] as Uint8Array, pieces[i] as string, i + 2 === pieces.length ? last : ''),
    );
  return chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
}
