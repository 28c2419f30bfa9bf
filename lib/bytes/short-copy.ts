// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';
import { copyBytes, viewOf } from '../../protocol/byte-writer.ts';

/**
 * Copies between these sizes go word by word. Shorter ones use a byte loop. Longer ones use a call into the runtime,
 * which needs two new views.
 */
const MIN_WORDS_BYTES = 16;
const MAX_WORDS_BYTES = 600;

/**
 * Copies `from[start, end)` to `to` at `at`; if they overlap, `at` must be the lower. A call into the runtime costs about 90 ns whatever
 * the length; moving 64 bytes by words takes 15 (bench/machine-apply shows the effect on a push).
 */
export function copyWords(from: DataView, start: number, end: number, to: DataView, at: number): void {
  if (end - start > MAX_WORDS_BYTES) {
    copyLong(from, start, end, to, at);
    return;
  }
  for (; start + 16 <= end; start += 16, at += 16) {
    // Floats are the only words of eight bytes that V8 moves without allocating. Each keeps its bits, except a NaN.
    const first = from.getFloat64(start, true);
    const second = from.getFloat64(start + 8, true);
    if (first !== first || second !== second) break;
    to.setFloat64(at, first, true);
    to.setFloat64(at + 8, second, true);
  }
  for (; start + 4 <= end; start += 4, at += 4) to.setInt32(at, from.getInt32(start, true), true);
  for (; start < end; start++, at++) to.setUint8(at, from.getUint8(start));
}

/**
 * Prefers `Buffer.fill`, because `set` copies byte by byte from shared memory, where commands are. Only `set`
 * allows an overlap.
 */
function copyLong(from: DataView, start: number, end: number, to: DataView, at: number): void {
  // The views below are made on the underlying buffers, so without this check they could reach other data.
  if (start < 0 || at < 0 || end > from.byteLength || at + end - start > to.byteLength)
    throw new RangeError('a copy is outside the bounds of its views');
  const source = bytesOf(from, start, end);
  const { buffer } = to;
  const target = Buffer.from(buffer, to.byteOffset + at, end - start);
  if (from.buffer === buffer) target.set(source);
  else target.fill(source);
}

/** Returns the bytes `[start, end)` that `view` shows, without copying them. */
export function bytesOf(view: DataView, start: number, end: number): Uint8Array {
  return new Uint8Array(view.buffer, view.byteOffset + start, end - start);
}

/** A transaction alternates between the keys of a map and those of a queue's head, jobs and index. */
const KEPT_VIEWS = 4;

/**
 * Keeps the views of the last few buffers. Most buffers are requested many times in a row, or in turn with a few others,
 * and creating a view costs as much as finding a key in a page.
 */
export class LastView {
  #bytes: Uint8Array = new Uint8Array(0);
  #view: DataView = viewOf(this.#bytes);
  readonly #kept: Uint8Array[] = new Array<Uint8Array>(KEPT_VIEWS).fill(this.#bytes);
  readonly #keptViews: DataView[] = new Array<DataView>(KEPT_VIEWS).fill(this.#view);
  #oldest = 0;

  of(bytes: Uint8Array): DataView {
    return bytes === this.#bytes ? this.#view : this.#turnTo(bytes);
  }

  #turnTo(bytes: Uint8Array): DataView {
    let at = 0;
    while (at < KEPT_VIEWS && this.#kept[at] !== bytes) at++;
    if (at === KEPT_VIEWS) {
      at = this.#oldest;
      this.#oldest = (at + 1) % KEPT_VIEWS;
      this.#kept[at] = bytes;
      this.#keptViews[at] = viewOf(bytes);
    }
    this.#bytes = bytes;
    return (this.#view = this.#keptViews[at]!);
  }
}

/**
 * Copies between two buffers that stay the same for many copies in a row, and for which the caller has no views. Views
 * are created when a buffer is used a second time.
 */
export class ShortCopy {
  #source: Uint8Array | null = null;
  #target: Uint8Array | null = null;
  #sourceView: DataView | null = null;
  #targetView: DataView | null = null;

  /** Copies `source[start, end)` to `target` at `at`. The buffers must not overlap. */
  copy(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
    const length = end - start;
    if (length < MIN_WORDS_BYTES) {
      for (let i = start; i < end; i++) target[at++] = source[i]!;
      return;
    }
    if (source !== this.#source || target !== this.#target) {
      this.#turnTo(source, target);
      copyBytes(source, start, end, target, at);
      return;
    }
    const from = (this.#sourceView ??= viewOf(source));
    const to = (this.#targetView ??= viewOf(target));
    copyWords(from, start, end, to, at);
  }

  /** Remembers the pair of buffers. This also releases the previous ones. */
  #turnTo(source: Uint8Array, target: Uint8Array): void {
    if (source !== this.#source) {
      this.#source = source;
      this.#sourceView = null;
    }
    if (target !== this.#target) {
      this.#target = target;
      this.#targetView = null;
    }
  }
}
