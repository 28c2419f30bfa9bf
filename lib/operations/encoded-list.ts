import { Buffer } from 'node:buffer';
import { StringDecoder } from 'node:string_decoder';
import { asBuffer, ByteWriter, viewOf } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { appendJson } from '../../protocol/msgpack/json-writer.ts';
import { skipValue } from '../../protocol/msgpack/msgpack-scan.ts';
import { arrayLength, headerBytes, writeWideArrayHeader } from '../bytes/msgpack-in-place.ts';
import { copyWords } from '../bytes/short-copy.ts';
import { oneLine } from '../util/text.ts';
import { contentStart } from './encoded-value.ts';

/*
 * An encoded list is a msgpack array of stored values. It is converted in one pass, straight into the output: an object for
 * each value would cost up to a hundred times as much memory as the value, and no limit would see it.
 */

/** A conversion can pause after this many bytes of its source. */
export const SLICE_BYTES: number = 16 << 10;
/** A larger value may take too long for one slice. */
export const LARGE_VALUE_BYTES: number = 64 << 10;

/** How an interface writes the values of a list. */
export interface ListSyntax {
  /** The byte between two values, if there is one. */
  readonly separator: number | null;
  /** Whether text and bytes are written as JSON, like all other values. */
  readonly isJson: boolean;
  /** Writes the value `list.bytes[start, end)`. */
  write(out: ByteWriter, list: ListCursor, start: number, end: number): void;
  /** Writes a large value, given its JSON or its own text or bytes. It may yield between slices. */
  writeLarge(out: ByteWriter, content: Uint8Array): Iterable<undefined> | undefined;
}

/** Converts the values of an encoded list, a slice at a time. */
export class ListCursor {
  readonly bytes: Buffer;
  readonly view: DataView;
  /** Number of values that have not been converted. */
  left: number;
  readonly #first: number;
  #at: number;

  constructor(list: Uint8Array) {
    this.bytes = asBuffer(list);
    this.view = viewOf(list);
    this.left = listLength(list);
    this.#at = this.#first = headerBytes(list[0]!);
  }

  /**
   * Converts values until they add up to `sliceBytes`. At a value above `largeBytes`, it writes only the separator and returns
   * that value, which the caller must write before the next slice.
   */
  writeSlice(out: ByteWriter, syntax: ListSyntax, sliceBytes: number, largeBytes: number): Uint8Array | null {
    const { bytes } = this;
    const { separator } = syntax;
    const until = Math.min(this.#at + sliceBytes, bytes.length);
    do {
      const start = this.#at;
      const tag = bytes[start]!;
      const end = (tag & 0xe0) === 0xa0 ? start + tag - 0x9f : skipValue(bytes, start, bytes.length);
      if (end < 0 || end > bytes.length)
        throw new CordwoodError('PROTOCOL_ERROR', 'the response has a list with an invalid value');
      this.#at = end;
      this.left--;
      if (separator !== null && start > this.#first) out.u8(separator);
      if (end - start > largeBytes) return bytes.subarray(start, end);
      syntax.write(out, this, start, end);
    } while (this.left > 0 && this.#at < until);
    return null;
  }
}

/** @throws CordwoodError `PROTOCOL_ERROR` if `list` is not an array */
export function listLength(list: Uint8Array): number {
  const length = arrayLength(list, 0, list.length);
  if (length < 0) throw new CordwoodError('PROTOCOL_ERROR', 'the response does not have the expected list');
  return length;
}

/** Returns the size of the values of an encoded list, without its header. */
export function listBytes(list: Uint8Array): number {
  return list.length - headerBytes(list[0]!);
}

/** Returns one encoded list with the values of all. */
export function joinLists(lists: readonly Uint8Array[]): Uint8Array {
  if (lists.length === 1) return lists[0]!;
  const out = new ByteWriter(lists.reduce((sum, { length }) => sum + length, 5));
  writeWideArrayHeader(
    out,
    lists.reduce((sum, list) => sum + listLength(list), 0),
  );
  for (const list of lists) out.bytes(list, headerBytes(list[0]!));
  return out.buffer.subarray(0, out.position);
}

/** Converts a whole list without a pause. A node does so only for a small one: see `Conversions`. */
export function writeList(out: ByteWriter, list: Uint8Array, syntax: ListSyntax): void {
  const cursor = new ListCursor(list);
  while (cursor.left > 0) cursor.writeSlice(out, syntax, list.length, list.length);
}

/** Like `writeList`, but returns the output. */
export function convertList(list: Uint8Array, syntax: ListSyntax): Buffer {
  // Small outputs come from Node's pool.
  const out = new ByteWriter(2 * list.length, (bytes) => Buffer.allocUnsafe(bytes));
  writeList(out, list, syntax);
  return out.buffer.subarray(0, out.position);
}

const NEWLINE = 0x0a;

/** The elements of a JSON array, without the brackets. */
export const JSON_ELEMENTS: ListSyntax = {
  separator: 0x2c,
  isJson: true,
  write: (out, { bytes }, start) => appendJson(out, bytes, start),
  writeLarge: (out, json) => void out.bytes(json),
};

function writeLine(out: ByteWriter, content: Uint8Array): undefined {
  out.bytes(content).u8(NEWLINE);
}

/** A line of JSON for each value. */
export const JSON_LINES: ListSyntax = {
  separator: null,
  isJson: true,
  write(out, { bytes }, start) {
    appendJson(out, bytes, start);
    out.u8(NEWLINE);
  },
  writeLarge: writeLine,
};

/** Writes text and bytes unchanged, and any other value as JSON. */
export function writeContent(out: ByteWriter, list: ListCursor, start: number, end: number): void {
  const content = contentStart(list.bytes, start);
  if (content === start) appendJson(out, list.bytes, start);
  else {
    out.ensure(end - content);
    copyWords(list.view, content, end, out.view, out.position);
    out.position += end - content;
  }
}

/** The content of each value, followed by a line break. */
export const RAW_LINES: ListSyntax = {
  separator: null,
  isJson: false,
  write(out, list, start, end) {
    writeContent(out, list, start, end);
    out.u8(NEWLINE);
  },
  writeLarge: writeLine,
};

/** The content of each value as valid UTF-8, followed by a line break. `escape` must not change printable ASCII. */
function textLines(escape: (text: string) => string): ListSyntax {
  const writeText = (out: ByteWriter, text: string): void => {
    const escaped = escape(text);
    out.ensure(3 * escaped.length);
    out.position += out.buffer.write(escaped, out.position);
  };
  return {
    separator: null,
    isJson: false,
    write(out, list, start, end) {
      const line = out.position;
      writeContent(out, list, start, end);
      const { buffer, position } = out;
      let at = line;
      while (at < position && buffer[at]! >= 0x20 && buffer[at]! < 0x7f) at++;
      if (at < position) {
        out.position = at;
        writeText(out, buffer.toString(undefined, at, position));
      }
      out.u8(NEWLINE);
    },
    *writeLarge(out, content) {
      const decoder = new StringDecoder();
      for (let at = 0; at < content.length; at += SLICE_BYTES) {
        writeText(out, decoder.write(content.subarray(at, at + SLICE_BYTES)));
        yield;
      }
      writeText(out, decoder.end());
      out.u8(NEWLINE);
    },
  };
}

export const PLAIN_LINES: ListSyntax = textLines((text) => text);
/** Exactly one line for each value: control characters are escaped. */
export const ESCAPED_LINES: ListSyntax = textLines(oneLine);
