import { commandStart, frameEnd } from '../../../protocol/client/write-frame.ts';
import { Limits } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { recordsIn } from '../../../protocol/record.ts';
import { arrayLength, headerBytes, msgpackEnd, opOf } from '../../bytes/msgpack-in-place.ts';
import { NamespaceReader } from '../../bytes/namespace-reader.ts';
import { NamespaceOp } from '../../data/namespaces/operations.ts';
import { TransactionOp } from '../../data/transactions/operations.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { frameStarts } from '../../log/frame-starts.ts';
import type { LogSlice } from '../../log/log-store.ts';
import type { Elements } from '../../operations/data-copy.ts';

/** A command, split into its parts without decoding their values. A client may have sent anything, so nothing here throws. */
export interface LoggedCommand {
  readonly namespace: string;
  /** Null unless it is a transaction. */
  readonly conditions: readonly Uint8Array[] | null;
  /** The steps of a transaction, or else the command itself. */
  readonly changes: readonly Uint8Array[];
}

const wrapper = new NamespaceReader();

/** Yields the write frames of the record at `at`. */
export function* framesOf(records: Uint8Array, at: number): Generator<Uint8Array> {
  for (const start of frameStarts(records, at)) yield records.subarray(start, frameEnd(records, start));
}

export function commandOf(body: Uint8Array): LoggedCommand {
  const inner = wrapper.read(body, 0, body.length);
  const namespace = inner < 0 ? DEFAULT_NAMESPACE : wrapper.name(body, inner);
  const command = body.subarray(Math.max(0, inner));
  if (opIn(command) !== TransactionOp.commit) return { namespace, conditions: null, changes: [command] };
  const [, conditions = [], changes = []] = piecesOf(command).map(piecesOf);
  return { namespace, conditions, changes };
}

export async function visitCommands(
  slices: AsyncIterable<LogSlice>,
  visit: (command: LoggedCommand) => void,
): Promise<void> {
  for await (const { bytes } of slices)
    for (const at of recordsIn(bytes))
      for (const frame of framesOf(bytes, at)) {
        const start = commandStart(frame, 0, frame.length);
        if (start >= 0) visit(commandOf(frame.subarray(start)));
      }
}

export function namespaceDroppedBy(change: Uint8Array): unknown {
  return opIn(change) === NamespaceOp.drop ? elementsOf(change)[1] : null;
}

export function opIn(change: Uint8Array): number {
  return opOf(change, 0, change.length);
}

/** Returns what `read` makes of the elements of a change; null if they are not what it expects. */
export function readChange<T>(change: Uint8Array, read: (elements: Elements) => T): T | null {
  return attempt(() => read(elementsOf(change)));
}

/** A value that JavaScript cannot represent must not hide the name and the key beside it. */
export function elementsOf(change: Uint8Array): Elements {
  return piecesOf(change).map((piece) => {
    try {
      return decodeValue(piece);
    } catch {
      return elementsOf(piece);
    }
  });
}

/** Splits a msgpack array into its elements, as far as it is well-formed. */
function piecesOf(array: Uint8Array): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  for (let at = headerBytes(array[0]!), left = arrayLength(array, 0, array.length); left > 0; left--) {
    // A value in a change is nested in three arrays.
    const end = msgpackEnd(array, at, array.length, Limits.maxValueDepth + 3);
    if (end < 0) break;
    pieces.push(array.subarray(at, (at = end)));
  }
  return pieces;
}
