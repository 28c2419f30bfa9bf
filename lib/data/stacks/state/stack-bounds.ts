import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import type { CommandReader } from '../../../bytes/command-reader.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import { StackOp } from '../operations.ts';

/* What the command that `reader` has just read means for the size of its stack. Dry runs and predictions must agree with `apply`. */

/** Returns the number of values in a push. */
export function pushedBy(op: number, reader: CommandReader): number {
  return op === StackOp.push ? 1 : reader.slot('values').number;
}

/** Returns how many of a stack's `size` values remain when the command has removed the oldest ones. */
export function keptBy(op: number, reader: CommandReader, size: number): number {
  let keep = size;
  if (op === StackOp.clear) keep = 0;
  else if (op === StackOp.trim) {
    const { number } = reader.slot('keep');
    keep = reader.slot('countsRemoved').number === 1 ? size - number : number;
  } else if (op === StackOp.push || op === StackOp.pushMany) {
    const { isGiven, number } = reader.slot('maxSize');
    if (isGiven && reader.slot('dropOldest').number === 1) keep = number - pushedBy(op, reader);
  }
  return Math.max(0, Math.min(keep, size));
}

/** Returns `ok` if a push may proceed that would lead to `size` values. Otherwise it writes the refusal. */
export function checkBound(reader: CommandReader, size: number, out: ByteWriter): number {
  const { isGiven, number } = reader.slot('maxSize');
  if (reader.slot('dropOldest').number === 1)
    return isGiven ? Status.ok : refuseWith(out, Status.badCommand, 'noMaxSize');
  return isGiven && size > number ? refuseWith(out, Status.limit, 'stackFull', number) : Status.ok;
}
