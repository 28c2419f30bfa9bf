import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { TemporaryFileError } from './temporary-file-error.ts';

const BLOCK_BYTES = 64 << 10;

/** A list that may be larger than memory. Its file is unlinked at once, so even a killed process leaves no data behind. */
export class Spool<T> {
  readonly #tail = new ByteWriter(64);
  /** Block N of the file lies between the offsets N and N + 1. */
  readonly #offsets: number[] = [0];
  #fd: number | null = null;
  readonly #fields: readonly (keyof T)[] | undefined;

  /** @param fields all fields of an item. Only their values are then stored, because the names would take more space than most data. */
  constructor(fields?: readonly (keyof T)[]) {
    this.#fields = fields;
  }

  add(item: T): void {
    const tail = this.#tail;
    writeValue(tail, this.#fields?.map((field) => item[field]) ?? item);
    if (tail.position < BLOCK_BYTES) return;
    try {
      if (this.#fd === null) {
        const file = path.join(tmpdir(), `cordwood-${randomUUID()}`);
        this.#fd = openSync(file, 'wx+', 0o600);
        unlinkSync(file);
      }
      writeFileSync(this.#fd, tail.buffer.subarray(0, tail.position));
    } catch (cause) {
      throw new TemporaryFileError(cause);
    }
    this.#offsets.push(this.#offsets.at(-1)! + tail.position);
    tail.clear();
  }

  *items(): Generator<T> {
    for (let i = 0; i < this.#offsets.length; i++) yield* this.#block(i);
  }

  *reversed(): Generator<T> {
    for (let i = this.#offsets.length - 1; i >= 0; i--) yield* this.#block(i).reverse();
  }

  close(): void {
    if (this.#fd !== null) closeSync(this.#fd);
    this.#fd = null;
  }

  #block(index: number): T[] {
    const [start = 0, end] = this.#offsets.slice(index, index + 2);
    const bytes =
      end === undefined
        ? this.#tail.buffer.subarray(0, this.#tail.position)
        : Buffer.allocUnsafe(end - start);
    if (end !== undefined && readSync(this.#fd!, bytes, 0, bytes.length, start) < bytes.length)
      throw new CordwoodError('LOG_FAILED', `a temporary file is truncated: check the disk of ${tmpdir()}`);
    const items: T[] = [];
    for (let at = 0; at < bytes.length;)
      items.push(this.#itemOf(decodeValue(bytes, at, (at = skipValue(bytes, at, bytes.length)))));
    return items;
  }

  #itemOf(stored: unknown): T {
    const fields = this.#fields;
    if (fields === undefined) return stored as T;
    const item = {} as T;
    for (let i = 0; i < fields.length; i++) item[fields[i]!] = (stored as T[keyof T][])[i]!;
    return item;
  }
}
