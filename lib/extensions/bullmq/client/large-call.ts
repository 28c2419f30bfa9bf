import { randomUUID } from 'node:crypto';
import { Limits } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { CALL_PIECE_BYTES, MAX_CALL_BYTES, STAGED_NAMES } from '../state/calls.ts';

/** Leaves room for the header of a frame, and for the names of a namespace and a queue. */
const MAX_WHOLE_BYTES = Limits.maxFrameBytes - 1024;
/** Programs rely on `queue.add` refusing a job that exceeds a request. That costs no work, unlike a refused result. */
const STAGED: ReadonlySet<string> = new Set(STAGED_NAMES.filter((name) => name !== 'add'));
const UPDATES: ReadonlySet<string> = new Set(['complete', 'setData', 'setProgress']);

/** Returns the encoded call if it has to be sent in pieces; otherwise null. `size` is about its number of characters. */
export function largeCall(name: string, inputs: readonly unknown[], size: number): Uint8Array | null {
  if (size * 4 < MAX_WHOLE_BYTES || !STAGED.has(name)) return null;
  const bytes = encodeValue([name, inputs]);
  return bytes.length > MAX_WHOLE_BYTES ? bytes : null;
}

/**
 * Sends the pieces of a call and the command that runs it, all at once, so that no later call overtakes it.
 *
 * @throws CordwoodError `TOO_LARGE`, or why a piece was refused
 */
export async function sendInPieces(
  name: string,
  bytes: Uint8Array,
  send: (name: string, inputs: readonly unknown[]) => Promise<unknown>,
): Promise<unknown> {
  if (bytes.length > MAX_CALL_BYTES) throw tooLarge(bytes, `${MAX_CALL_BYTES}`);
  const stage = UPDATES.has(name) ? 'stageUpdate' : 'stageCall';
  const count = Math.ceil(bytes.length / CALL_PIECE_BYTES);
  for (;;) {
    const callId = randomUUID();
    const pieces = Promise.allSettled(
      Array.from({ length: count }, (_, at) =>
        send(stage, [callId, at, bytes.subarray(at * CALL_PIECE_BYTES, (at + 1) * CALL_PIECE_BYTES)]),
      ),
    );
    const ran = await send('runStaged', [callId, count]);
    if (ran !== null) return (ran as [unknown])[0];
    // If no piece was refused, the pieces were dropped during an outage, so send them again.
    for (const piece of await pieces) if (piece.status === 'rejected') throw piece.reason;
  }
}

function tooLarge({ length }: Uint8Array, most: string): CordwoodError {
  return new CordwoodError('TOO_LARGE', `it has ${length} bytes; the cluster accepts at most ${most}`);
}
