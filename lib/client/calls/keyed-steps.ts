import { createHash } from 'node:crypto';
import { Limits, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Decode } from './call.ts';

/*
 * A request that may take several commands, such as a pop that waits, has one idempotency key, and each of its commands
 * needs one, too. So command `n` is a step with a key of its own. Whoever repeats the request goes through the same
 * steps, and gets the answers of those that were taken before.
 *
 * A request that gives up takes a last step as well. Otherwise an earlier try, whose command was still on its way, would
 * take a value after the client was told that there is none.
 */

/** The result of a step that has ended its request without what it asked for. */
export const ENDED: unique symbol = Symbol('ended');

/**
 * What the last step is answered with. A machine of somebody else's may run it instead of refusing it. If that did not end
 * the request, it would take last steps for ever.
 */
const GOT_NOTHING: readonly number[] = [Status.badCommand, Status.empty, Status.notFound];

/** Sends a command with the key of a step. */
export type SendStep = <T>(key: string | undefined, command: Uint8Array, decode: Decode<T>) => Promise<T>;

/** Returns the key of the step that follows `step` others in the request with this key. */
export function keyOfStep<Key extends string | undefined>(key: Key, step: number): Key | string {
  if (key === undefined || step === 0) return key;
  const next = `${key}~${step}`;
  if (Buffer.byteLength(next) <= Limits.maxIdempotencyKeyBytes) return next;
  return `${createHash('sha256').update(key).digest('hex')}~${step}`;
}

/**
 * Returns the command of a step that ends its request: `command` with one value too many, which all parts refuse. The
 * cluster remembers for the key which of the two came first.
 */
export function endOf(command: Uint8Array): Uint8Array {
  const end = new Uint8Array(command.length + 1);
  end.set(command);
  end[command.length] = 0xc0;
  return end;
}

/**
 * Takes one step of a request: sends `command`, or ends the request with `end` if it `gives up`. If another try of the
 * same request has already taken this step in the other way, that counts.
 *
 * @throws CordwoodError `KEY_REUSED` if the key belongs to another request
 */
export async function takeStep<T>(
  send: SendStep,
  key: string | undefined,
  {
    command,
    end,
    givesUp,
  }: { readonly command: Uint8Array; readonly end: Uint8Array; readonly givesUp: boolean },
  decode: Decode<T>,
): Promise<T | typeof ENDED> {
  // Nobody can repeat a request without a key.
  if (key === undefined) return givesUp ? ENDED : send(key, command, decode);
  const run = (): Promise<T> => send(key, command, decode);
  const finish = (): Promise<T | typeof ENDED> =>
    send(key, end, (status, ...body) => (GOT_NOTHING.includes(status) ? ENDED : decode(status, ...body)));
  const [first, second] = givesUp ? [finish, run] : [run, finish];
  try {
    return await first();
  } catch (error) {
    if (!isReused(error)) throw error;
    return second();
  }
}

function isReused(error: unknown): boolean {
  return CordwoodError.is(error) && error.code === 'KEY_REUSED';
}
