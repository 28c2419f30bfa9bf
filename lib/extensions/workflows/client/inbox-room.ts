import type { Head, Message, RunKeys, StepRecord } from '../layout.ts';
import { AWAITED_EVENTS_RESERVE, MAX_PENDING_EVENTS } from '../limits.ts';

const SAMPLE_LENGTH = 10;
const PAGE_LENGTH = 1000;

interface Listing<Value> {
  readonly more: boolean;
  readonly entries: readonly { readonly key: string; readonly value: Value }[];
}

/** What a sender needs of a `RunStore`. */
export interface InboxReads {
  count(prefix: string): Promise<number>;
  page<Value>(prefix: string, after: string | undefined, limit: number): Promise<Listing<Value>>;
}

/** Whether an inbox with `count` messages has room for this event. */
export async function hasRoomFor(
  event: string,
  count: number,
  reads: InboxReads,
  keys: RunKeys,
  head: Head,
): Promise<boolean> {
  if (count < MAX_PENDING_EVENTS) return true;
  if (count >= MAX_PENDING_EVENTS + AWAITED_EVENTS_RESERVE) return false;
  // A run that already has such an event can continue without another. This check keeps a flood of refused
  // events from reading the journal each time.
  const sample = await reads.page<Message>(keys.inbox, undefined, SAMPLE_LENGTH);
  if (sample.entries.some(({ value }) => value.event === event)) return false;
  return isAwaited(event, reads, keys, head);
}

/**
 * Whether a stored wait accepts this event. In a cancelled run, only the waits of its `onCancel` handlers
 * count.
 */
export async function isAwaited(
  event: string,
  reads: InboxReads,
  keys: RunKeys,
  head: Head,
): Promise<boolean> {
  const { round = 0, undoFrom = head.isCancelling === true ? Infinity : 0 } = head;
  const takesIt = ({ state, events, after = 0 }: StepRecord): boolean =>
    state === 'waiting' && after >= undoFrom && events!.includes(event);
  for (let after: string | undefined, more = true; more;) {
    const page = await reads.page<StepRecord>(`${keys.steps}${round}/event/`, after, PAGE_LENGTH);
    if (page.entries.some(({ value }) => takesIt(value))) return true;
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
  return false;
}
