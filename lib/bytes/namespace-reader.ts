import {
  DEFAULT_NAMESPACE,
  DROP_NAMESPACE_OP,
  IN_NAMESPACE_OP,
  MAX_NAMESPACE_BYTES,
  NAMESPACE_OPS,
} from '../../protocol/namespaces.ts';
import { opOf } from './msgpack-in-place.ts';

const [ARRAY_OF_THREE, UINT16, STR8] = [0x93, 0xcd, 0xd9];
const NAME_HEADER_AT = 4;

/** Whether a request has one of the operations of namespaces, in any form. */
export function isAboutNamespaces(bytes: Uint8Array, start: number, end: number): boolean {
  const op = opOf(bytes, start, end);
  return op >= NAMESPACE_OPS[0] && op <= NAMESPACE_OPS[1];
}

/** Whether a command drops a namespace, in any form. */
export function dropsNamespace(bytes: Uint8Array, start: number, end: number): boolean {
  return opOf(bytes, start, end) === DROP_NAMESPACE_OP;
}

/** Reads the namespace prefix of a request. Only the exact encoding of `namespacePrefix` is recognised. */
export class NamespaceReader {
  /** Where the name begins in the request that was read last. It ends where the inner request begins. */
  nameAt = 0;

  /** Returns where the inner request begins; −1 if there is none. */
  read(bytes: Uint8Array, start: number, end: number): number {
    const isWrapped =
      bytes[start] === ARRAY_OF_THREE &&
      bytes[start + 1] === UINT16 &&
      bytes[start + 2] === IN_NAMESPACE_OP >>> 8 &&
      bytes[start + 3] === (IN_NAMESPACE_OP & 0xff);
    if (!isWrapped || end - start < NAME_HEADER_AT + 3) return -1;
    const tag = bytes[start + NAME_HEADER_AT]!;
    const length = tag === STR8 ? bytes[start + NAME_HEADER_AT + 1]! : (tag & 0xe0) === 0xa0 ? tag & 0x1f : 0;
    this.nameAt = start + NAME_HEADER_AT + (tag === STR8 ? 2 : 1);
    const inner = this.nameAt + length;
    return length > 0 && length <= MAX_NAMESPACE_BYTES && inner < end ? inner : -1;
  }

  /** Returns the name, given what `read` has returned. It need not be a valid one. */
  name(bytes: Uint8Array, inner: number): string {
    return String.fromCharCode(...bytes.subarray(this.nameAt, inner));
  }
}

const reader = new NamespaceReader();

/** Returns the namespace that a command or query is within. */
export function namespaceOfRequest(bytes: Uint8Array, start: number, end: number): string {
  const inner = reader.read(bytes, start, end);
  return inner < 0 ? DEFAULT_NAMESPACE : reader.name(bytes, inner);
}
