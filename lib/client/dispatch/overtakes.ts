import { Limits } from '../../../protocol/constants.ts';
import { overtakerOf } from '../../../protocol/operations/operation.ts';
import { headerBytes, msgpackEnd, opOf } from '../../bytes/msgpack-in-place.ts';
import { type Holdings, holds } from '../../machine/holdings.ts';

const NIL = 0xc0;
/** A value in the change of a transaction is nested in further arrays. */
const MAX_DEPTH = Limits.maxValueDepth + 3;

/**
 * Whether a command that a program has built itself must be sent unordered. Behind a delayed write of its client, a renewal
 * could come too late, and a commit with a ticket would wait for the end of its own hold.
 */
export function overtakes(command: unknown, holdings: Holdings): boolean {
  if (!Array.isArray(command)) return false;
  const element = decidingElement(command[0], holdings);
  return element >= 0 && (command[element] ?? null) !== null;
}

/** Same as `overtakes`, for an encoded command. */
export function encodedOvertakes(body: Uint8Array, holdings: Holdings): boolean {
  const element = decidingElement(opOf(body, 0, body.length), holdings);
  if (element < 0) return false;
  let at = headerBytes(body[0]!);
  for (let i = 0; i < element && at >= 0; i++) at = msgpackEnd(body, at, body.length, MAX_DEPTH);
  return at >= 0 && at < body.length && body[at] !== NIL;
}

/** Returns `Overtaker.element`, or -1. A custom machine may use the same number for a command that must keep its order. */
function decidingElement(op: unknown, holdings: Holdings): number {
  const overtaker = overtakerOf(op);
  return overtaker !== undefined && holds(holdings, overtaker.keeps) === true ? overtaker.element : -1;
}
