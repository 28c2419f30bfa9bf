/* The ticket of a `waitToTake` may end with `@` and the client's session in base 36. */

export const MAX_TICKET_LENGTH = 64;
/** The most waits for which one `waitToTake` can stand. */
export const MAX_WAIT_COUNT = 4096;
/** What the largest session leaves of a ticket. */
const RANDOM_LENGTH = 52;

/** Returns a ticket that begins with a random text. */
export function ticketOf(random: string, sessionId: number | undefined): string {
  return sessionId === undefined ? random : `${random.slice(0, RANDOM_LENGTH)}@${sessionId.toString(36)}`;
}

export function sessionIdIn(ticket: string): number | undefined {
  const digits = /@([\da-z]{1,11})$/.exec(ticket)?.[1];
  return digits === undefined ? undefined : Number.parseInt(digits, 36);
}
