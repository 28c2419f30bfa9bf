import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { writeNumber, writeTextHeader } from '../../../../protocol/msgpack/msgpack-write.ts';
import { type ByteCollection, KeyBytes } from '../../../machine/defined/collection.ts';
import { type List, LISTS, MAX_JOB_KEY_BYTES, type QueueEvent } from './calls.ts';
import { type QueueRecord, sortable, SORTABLE_LENGTH } from './records.ts';

/*
 * The keys and values that every job needs, written as bytes. They are what the collections would make of the strings and
 * lists that `Tables` describes, without the cost of building those. What a function returns is valid until the next call.
 */

/** A key that begins with a queue's name. The name stays in place, because most commands are for the queue of the last. */
class QueueKey {
  readonly #key = new KeyBytes(64);
  readonly #nameAt: number;
  #name: string | null = null;
  #nameEnd = 0;

  constructor(nameAt: number) {
    this.#nameAt = nameAt;
  }

  /** Returns null unless both texts are ASCII. */
  of(name: string, separator: number, rest: string): KeyBytes | null {
    const key = this.#key;
    if (name !== this.#name) {
      key.position = this.#nameAt;
      this.#name = appendAscii(key, name) ? name : null;
      this.#nameEnd = key.position;
      if (this.#name === null) return null;
    }
    key.position = this.#nameEnd;
    if (separator >= 0) key.u8(separator);
    return appendAscii(key, rest) ? key : null;
  }
}

function appendAscii(out: ByteWriter, text: string): boolean {
  const { length } = text;
  out.ensure(length);
  const { buffer, position } = out;
  let all = 0;
  for (let at = 0; at < length; at++) all |= buffer[position + at] = text.charCodeAt(at);
  out.position += length;
  return all < 0x80;
}

const COLON = 0x3a;
const ZERO = 0x30;
const MAX_DIGITS = 16;
const afterName = new QueueKey(0);
const afterList = new QueueKey(1);

export function queueKey(name: string): KeyBytes | string {
  return afterName.of(name, -1, '') ?? name;
}

/** Returns null if the key is not ASCII, or may need a hash for its slot. */
export function jobKey({ name }: QueueRecord, id: string): KeyBytes | null {
  if (typeof id !== 'string' || name.length + id.length >= MAX_JOB_KEY_BYTES) return null;
  const key = afterName.of(name, COLON, id);
  if (key !== null) for (let at = name.length; at < key.position; at++) if (key.buffer[at] === 0) return null;
  return key;
}

/**
 * Returns a key by which the ids that BullMQ counts out sort as numbers; null for other ids. As text, "7" lies beside
 * "70000", so each of the oldest jobs of a long backlog would have pages of its own.
 */
export function numberedKey(name: string, id: string): KeyBytes | string | null {
  const { length } = id;
  if (!(length > 0 && length <= MAX_DIGITS)) return null;
  for (let at = 0; at < length; at++) if ((id.charCodeAt(at) ^ ZERO) > 9) return null;
  const key = afterName.of(name, 0, '');
  if (key === null) return `${name}\0${String.fromCharCode(ZERO + length)}${id}`;
  appendAscii(key.u8(ZERO + length), id);
  return key;
}

export function listPrefix(queue: QueueRecord, list: List): string {
  return `${list}${queue.name}\0`;
}

export function listKey(queue: QueueRecord, list: List, place: string): KeyBytes | string {
  const key = afterList.of(queue.name, 0, place);
  if (key === null) return listPrefix(queue, list) + place;
  key.buffer[0] = 0x30 + list;
  return key;
}

/** Returns what the keys of a queue's events begin with. */
export function eventPrefix({ name }: QueueRecord): KeyBytes | string {
  return afterName.of(name, 0, '') ?? `${name}\0`;
}

/** Returns the key of the run that ends with the queue's last event. */
export function lastEventKey({ name, eventMs, events }: QueueRecord): KeyBytes | string {
  const key = afterName.of(name, 0, '');
  if (key === null) return `${name}\0${sortable(eventMs)}${sortable(events)}`;
  appendSortable(key, eventMs);
  appendSortable(key, events);
  return key;
}

/** See `sortable`. */
function appendSortable(out: ByteWriter, number: number): void {
  const high = Math.floor(number / 2 ** 28);
  out.ensure(SORTABLE_LENGTH);
  out.view.setInt32(out.position, spread(high));
  out.view.setInt32(out.position + 4, spread(number - high * 2 ** 28));
  out.position += SORTABLE_LENGTH;
}

/** Puts seven of 28 bits into each byte. */
function spread(bits: number): number {
  return ((bits & 0xfe00000) << 3) | ((bits & 0x1fc000) << 2) | ((bits & 0x3f80) << 1) | (bits & 0x7f);
}

/** Reads the `sortable` number that a key has `skipped` bytes after its prefix. */
export function numberIn({ buffer }: KeyBytes, prefix: KeyBytes | string, skipped = 0): number {
  const at = skipped + (typeof prefix === 'string' ? Buffer.byteLength(prefix) : prefix.position);
  let number = 0;
  for (let i = at; i < at + SORTABLE_LENGTH; i++) number = number * 128 + buffer[i]!;
  return number;
}

const value = new ByteWriter(4096);

/** The numbers of a queue's row before the lengths of its lists. */
const FIELDS = 14;
const row = new Float64Array(FIELDS + LISTS.length + 1);

/** Returns a queue as a msgpack list of numbers. */
export function encodeQueue(queue: QueueRecord): ByteWriter {
  row[0] = queue.revision;
  row[1] = queue.lastId;
  row[2] = queue.places;
  row[3] = queue.eventMs;
  row[4] = queue.events;
  row[5] = queue.trimmedEvents;
  row[6] = queue.started;
  row[7] = queue.windowEndMs;
  row[8] = queue.nextStalledCheckMs;
  row[9] = queue.isPaused ? 1 : 0;
  row[10] = queue.concurrency;
  row[11] = queue.limitMax;
  row[12] = queue.limitMs;
  row[13] = queue.maxEvents;
  for (let list = 0; list < LISTS.length; list++) row[FIELDS + list] = queue.counts[list]!;
  row[22] = queue.eventSize;
  const length = queue.eventSize > 0 ? 23 : 22;
  value.clear();
  value.u8(0xdc).u8(0).u8(length);
  for (let at = 0; at < length; at++) {
    const number = row[at]!;
    // A call would allocate each number. Most are 0 or −1, which are their own byte.
    if (number === -1 || Object.is(number, number & 0x7f)) value.u8(number & 0xff);
    else writeNumber(value, number);
  }
  return value;
}

export function decodeQueue({ buffer, view }: ByteWriter, queue: QueueRecord): void {
  const length = buffer[2]!;
  row[22] = 0;
  for (let field = 0, at = 3; field < length; field++) {
    const tag = buffer[at++]!;
    if (tag < 0x80 || tag >= 0xe0) row[field] = tag < 0x80 ? tag : tag - 0x100;
    else {
      // No number of a queue is below −1.
      if (tag === 0xcc) row[field] = buffer[at]!;
      else if (tag === 0xcd) row[field] = view.getUint16(at);
      else if (tag === 0xce) row[field] = view.getUint32(at);
      else
        row[field] =
          tag === 0xcf ? view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4) : view.getFloat64(at);
      at += tag === 0xcb ? 8 : 1 << (tag - 0xcc);
    }
  }
  queue.revision = row[0]!;
  queue.lastId = row[1]!;
  queue.places = row[2]!;
  queue.eventMs = row[3]!;
  queue.events = row[4]!;
  queue.trimmedEvents = row[5]!;
  queue.started = row[6]!;
  queue.windowEndMs = row[7]!;
  queue.nextStalledCheckMs = row[8]!;
  queue.isPaused = row[9] === 1;
  queue.concurrency = row[10]!;
  queue.limitMax = row[11]!;
  queue.limitMs = row[12]!;
  queue.maxEvents = row[13]!;
  for (let list = 0; list < LISTS.length; list++) queue.counts[list] = row[FIELDS + list]! | 0;
  queue.eventSize = row[22];
  queue.hadWaiting = queue.hasWaiting;
}

/** Room for the header of a string before its bytes. */
const HEADER_BYTES = 5;
/** A longer string is left to `JSON.stringify`. */
const MAX_LOOPED = 64;
const [QUOTE, COMMA, OPEN, BACKSLASH, CLOSE] = [0x22, 0x2c, 0x5b, 0x5c, 0x5d];

/** Stores the JSON of events under a key. Returns its length. */
export function storeRun(
  table: ByteCollection<string>,
  key: KeyBytes | string,
  run: readonly QueueEvent[],
): number {
  value.position = HEADER_BYTES;
  if (!appendRun(run)) {
    const json = JSON.stringify(run);
    table.set(key, json);
    return json.length;
  }
  const end = value.position;
  const length = end - HEADER_BYTES;
  const start = HEADER_BYTES - (length < 32 ? 1 : length < 0x100 ? 2 : length < 0x10000 ? 3 : 5);
  value.position = start;
  writeTextHeader(value, length);
  value.position = end;
  table.setEncoded(key, value, start);
  return length;
}

/** Returns false unless all fields are numbers, null, or short strings of printable ASCII. */
function appendRun(run: readonly QueueEvent[]): boolean {
  let at = value.position;
  let before = OPEN;
  for (let n = 0; n < run.length; n++) {
    const event = run[n]!;
    value.position = at;
    value.ensure(event.length * (2 * MAX_LOOPED + 3) + 3);
    const { buffer } = value;
    buffer[at++] = before;
    before = OPEN;
    for (let i = 0; i < event.length; i++) {
      const field = event[i];
      const isText = typeof field === 'string';
      if (!isText && field !== null && !Number.isFinite(field)) return false;
      const text = isText ? field : String(field);
      if (text.length > MAX_LOOPED) return false;
      buffer[at++] = before;
      before = COMMA;
      if (isText) buffer[at++] = QUOTE;
      for (let k = 0; k < text.length; k++) {
        const code = text.charCodeAt(k);
        if (code < 0x20 || code > 0x7f) return false;
        if (code === QUOTE || code === BACKSLASH) buffer[at++] = BACKSLASH;
        buffer[at++] = code;
      }
      if (isText) buffer[at++] = QUOTE;
    }
    buffer[at++] = CLOSE;
  }
  value.position = at;
  value.u8(CLOSE);
  return true;
}
