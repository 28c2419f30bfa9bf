import { frameKind } from '../../../protocol/client/client-frame.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { opOf } from '../../bytes/msgpack-in-place.ts';
import { type DataType, operationsOf } from '../../operations/data-type.ts';

/** Recognizes the requests that renew a lease or a session. Their caller's rate does not apply to them. */
export class Renewals {
  readonly #ops: ReadonlySet<number | undefined>;
  readonly #beginnings: readonly Uint8Array[];

  constructor(types: readonly DataType[]) {
    this.#ops = new Set(operationsOf(types).flatMap(({ op, renews }) => (renews === true ? [op] : [])));
    this.#beginnings = types.flatMap(({ renewal }) => (renewal === undefined ? [] : [renewal]));
  }

  /** Whether the frame that begins at `start` is a renewal. It need not have arrived completely. */
  has(bytes: Uint8Array, start: number, end: number): boolean {
    const kind = frameKind(bytes, start);
    if (kind === Kind.keepAlive || kind === Kind.closeSession) return true;
    const body = start + WRITE_HEADER_BYTES;
    if (kind !== Kind.command || body >= end) return false;
    return (
      this.#ops.has(opOf(bytes, body, end)) ||
      this.#beginnings.some(
        (begin) => body + begin.length <= end && begin.every((byte, i) => bytes[body + i] === byte),
      )
    );
  }
}
