import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { Call, CallRoute } from '../calls/call.ts';
import type { ClientSession } from '../calls/client-session.ts';
import { sourceSlotOf } from '../calls/subjects.ts';
import type { NodeConnection } from '../link/node-connection.ts';

/**
 * A command becomes a poll only after this many empty answers in a row. With fewer, the usual cycle of push,
 * pop and empty pop would waste a poll in each round.
 */
const EMPTY_ANSWERS = 2;
/** Names share these counters by their hashes. That costs only time, because the node decides what a poll finds. */
const COUNTERS = 1 << 14;
const EMPTY_ARRAY = 0x90;

/** How a command leaves. */
export const Way = {
  command: 0,
  /** With the flag `POLL`. */
  poll: 1,
  /** It could be a poll, but follows other commands into the log, where it can share their entry. */
  follower: 2,
  /** Not before the answers to the commands in flight. */
  later: 3,
} as const;
export type Way = (typeof Way)[keyof typeof Way];

/**
 * Decides which pops, moves and takes are sent as polls, which need no log entry if they find nothing (`EmptyPolls`). A poll is
 * the same call with one more flag, so its permissions, rate, timeout, abort and order with reads are those of any command.
 *
 * A session has no record of a poll that found nothing, and can order nothing by it. So in an ordered session, polls and other
 * commands take turns:
 *
 * | in flight      | a command that could be a poll | any other ordered command |
 * |----------------|--------------------------------|---------------------------|
 * | nothing        | is a poll                      | leaves                    |
 * | polls          | is a poll                      | waits                     |
 * | other commands | is a follower                  | leaves                    |
 * | only followers | waits                          | leaves                    |
 *
 * Without the last row, pollers whose calls overlap would follow each other into the log forever.
 */
export class Polls {
  readonly #route: CallRoute;
  /** How many answers in a row have been empty, up to `EMPTY_ANSWERS`. Null until the first. */
  #emptyAnswers: Uint8Array | null = null;
  /** The session of the latest command, and its latest sequence number that has left in each `Way`. */
  #session: ClientSession | null = null;
  readonly #latestSeqs = [0, 0, 0];

  /** @param route of ordered commands without an idempotency key. The cluster must record even an empty answer for a key. */
  constructor(route: CallRoute) {
    this.#route = route;
  }

  /** Returns how a queued call is to leave on `connection`. */
  wayOf(call: Call, connection: NodeConnection): Way {
    if (this.#emptyAnswers === null || !call.isCommand) return Way.command;
    const mayPoll = connection.welcome!.polls === true && this.#expectsNothing(call);
    if (!call.wantsSession) return mayPoll && connection.requests.commands === 0 ? Way.poll : Way.command;
    const session = this.#session;
    if (session === null || session.ended) return mayPoll ? Way.poll : Way.command;
    if (!session.enforcesOrder) return mayPoll && !session.hasAbandoned ? Way.poll : Way.command;
    // A command that is sent again must not wait for later ones.
    const mayWait = call.session === null && call.route.isOrdered;
    if (!mayPoll || session.hasAbandoned) return mayWait && this.#isOpen(Way.poll) ? Way.later : Way.command;
    if (this.#isOpen(Way.command)) return Way.follower;
    if (!this.#isOpen(Way.follower)) return Way.poll;
    return mayWait ? Way.later : Way.follower;
  }

  /** Called before a call is sent, once it has its numbers. */
  sent(call: Call, way: Way): void {
    const { session } = call;
    call.isPoll = way === Way.poll;
    if (session === null) return;
    if (session !== this.#session) {
      this.#session = session;
      this.#latestSeqs.fill(0);
    }
    const seq = call.seq + call.count - 1;
    if (seq > this.#latestSeqs[way]!) this.#latestSeqs[way] = seq;
    if (way === Way.command && call.route.isOrdered && seq === session.nextSeq - 1 && !call.isRenumbered)
      session.hasAbandoned = false;
  }

  /** Called with the result of a call, or of its command at `place`, whose body begins at `start`. */
  answered(call: Call, place: number, status: number, bytes: Uint8Array, start: number): void {
    if (call.route !== this.#route) return;
    const isEmpty =
      status === Status.ok
        ? bytes[start] === EMPTY_ARRAY
        : status === Status.empty || status === Status.notFound;
    if (!isEmpty && this.#emptyAnswers === null) return;
    const counter = counterOf(call, place);
    if (counter < 0) return;
    const counts = (this.#emptyAnswers ??= new Uint8Array(COUNTERS));
    counts[counter] = isEmpty ? Math.min(counts[counter]! + 1, EMPTY_ANSWERS) : 0;
  }

  /** Whether a command that has left in this way may be unanswered. */
  #isOpen(way: Way): boolean {
    return this.#latestSeqs[way]! >= this.#session!.lowest;
  }

  /**
   * Whether all commands of a call will probably find nothing, and may be sent as polls. A resent command may
   * not: an earlier copy may have taken a value, which only the session knows. Nor may a command that follows
   * a wait: it was woken for a value whose push may not be committed yet.
   */
  #expectsNothing(call: Call): boolean {
    if (call.route !== this.#route || call.uncertain || call.awaitsAnswer) return false;
    const { batch } = call;
    for (let place = 0; place < call.count; place++) {
      const counter = counterOf(call, place);
      if (counter < 0 || this.#emptyAnswers![counter] !== EMPTY_ANSWERS) return false;
      const decode = batch === null ? call.decode : batch.results.decodeOf(batch.first + place);
      if (decode.wantsOvertime !== undefined) return false;
    }
    return true;
  }
}

/** Returns -1 if the command takes nothing. */
function counterOf({ batch, chunk, offset }: Call, place: number): number {
  const { buffer } = chunk.writer;
  const at = batch === null ? offset : batch.offsetOf(place);
  const slot = sourceSlotOf(buffer, at + WRITE_HEADER_BYTES, frameEnd(buffer, at));
  return slot < 0 ? -1 : (slot >>> 8) % COUNTERS;
}
