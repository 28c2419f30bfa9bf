/**
 * Lets transactions see the commands that their functions send through any client. The listener gets each frame of a
 * command without an idempotency key, in the async context of its caller.
 */
export const commandWatch: { listener: ((bytes: Uint8Array, start: number, end: number) => void) | null } = {
  listener: null,
};
