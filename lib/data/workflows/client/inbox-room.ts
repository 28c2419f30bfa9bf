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

/** Whether an inbox with `count` messages takes this event. */
export async function hasRoomFor(
  event: string,
  count: number,
  reads: InboxReads,
  keys: RunKeys,
  { round = 0 }: Head,
): Promise<boolean> {
  if (count < MAX_PENDING_EVENTS) return true;
  if (count >= MAX_PENDING_EVENTS + AWAITED_EVENTS_RESERVE) return false;
  // A run that has such an event needs no other to go on. This keeps a flood from reading the journal for each refusal.
  const sample = await reads.page<Message>(keys.inbox, undefined, SAMPLE_LENGTH);
  if (sample.entries.some(({ value }) => value.event === event)) return false;
  for (let after: string | undefined, more = true; more;) {
    const page = await reads.page<StepRecord>(`${keys.steps}${round}/event/`, after, PAGE_LENGTH);
    if (page.entries.some(({ value }) => value.state === 'waiting' && value.events!.includes(event)))
      return true;
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
  return false;
}
