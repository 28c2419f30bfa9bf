import { isUtf8 } from 'node:buffer';

/* The decoded messages of `proto/components.proto`, with the fields that are used, and how their bytes are stored. */

export type Metadata = Readonly<Record<string, string>>;

export interface Etag {
  readonly value: string;
}

/** `CONCURRENCY_FIRST_WRITE`. */
export const FIRST_WRITE = 1;

export interface WriteRequest {
  readonly key: string;
  /** Null: the operation has no condition. */
  readonly etag: Etag | null;
  readonly metadata: Metadata;
  readonly options: { readonly concurrency: number } | null;
}

export interface SetRequest extends WriteRequest {
  readonly value: Buffer;
}

export type StateOperation =
  | { readonly request: 'set'; readonly set: SetRequest }
  | { readonly request: 'delete'; readonly delete: WriteRequest };

/** An entry in an answer. All fields are absent if there is no such key. */
export interface Entry {
  readonly data?: Buffer;
  readonly etag?: Etag;
  readonly metadata?: Metadata;
}

export interface DaprMessage {
  readonly data: Buffer;
  readonly contentType: string;
  readonly metadata: Metadata;
}

export interface BulkMessage {
  readonly entryId: string;
  readonly event: Buffer;
  readonly contentType: string;
  readonly metadata: Metadata;
}

export interface PullRequest {
  readonly topic: { readonly name: string; readonly metadata: Metadata } | null;
  readonly ackMessageId: string;
  readonly ackError: { readonly message: string } | null;
}

/*
 * Dapr stores bytes, which are nearly always text: JSON. They are stored as text if that gives the same bytes back, so
 * that `cordwood map get` and the HTTP API show them as text.
 */

export function toStored(bytes: Buffer): string | Buffer {
  return isUtf8(bytes) ? bytes.toString() : bytes;
}

/** Returns the bytes of a value. A value that was not written by Dapr, such as a number, is returned as JSON. */
export function fromStored(value: unknown): Buffer {
  if (typeof value === 'string') return Buffer.from(value);
  if (value instanceof Uint8Array) return Buffer.from(value.buffer, value.byteOffset, value.length);
  return Buffer.from(JSON.stringify(value));
}
