/**
 * Tracks what is on its way to the disk, and what may not leave the node before it is there.
 *
 * One ordered queue carries hard state and entries, so a term is durable no later than any entry accepted under it.
 * Messages of a term leave only once that term and this node's vote in it are durable. Only pre-votes, which promise
 * nothing, leave at once.
 */
import type { AckOffer, Outgoing, Persist } from './effects.ts';
import { ownVoteDurable } from './elections/election.ts';
import { maybeCommit } from './commit.ts';
import { invariant } from './invariant.ts';
import type { CoreState, GatedMessage } from './state.ts';
import type { Index, Message } from './types.ts';

/** Notes that entries from `index` on were appended and must be written with the next persist. */
export function markUnwritten(s: CoreState, index: Index): void {
  if (s.unwrittenFirst === 0 || index < s.unwrittenFirst) s.unwrittenFirst = index;
}

/**
 * Called when entries from `index` on are replaced. Writes under way that cover them no longer prove anything about
 * them: counting such an ack would report entries as durable that the disk has never seen (the ABA problem of
 * asynchronous log writes).
 */
export function voidFrom(s: CoreState, index: Index): void {
  s.durableIndex = Math.min(s.durableIndex, index - 1);
  for (const p of s.pendingPersists) p.lastIndex = Math.min(p.lastIndex, index - 1);
  dropCreated(s, index);
}

/**
 * Drops created entries from `index` on. A leader that is elected and deposed within one turn has created entries that
 * it has not announced yet.
 */
export function dropCreated(s: CoreState, index: Index): void {
  while (s.created.length > 0 && s.created[s.created.length - 1]!.index >= index) s.created.pop();
}

export function takePersist(s: CoreState): Persist | null {
  const hasEntries = s.unwrittenFirst !== 0;
  if (!s.hardStateDirty && !hasEntries && s.resetTo === null) return null;
  const persist: Persist = {
    ticket: s.nextTicket++,
    hardState: s.hardStateDirty ? { term: s.term, vote: s.vote } : null,
    resetTo: s.resetTo,
    first: s.unwrittenFirst,
    last: hasEntries ? s.log.lastIndex : 0,
    ack: hasEntries ? offerAck(s) : null,
  };
  const { ticket, hardState, resetTo, last, ack } = persist;
  s.pendingPersists.push({ ticket, hardState, resets: resetTo !== null, lastIndex: last, ack });
  s.hardStateDirty = false;
  s.unwrittenFirst = 0;
  s.resetTo = null;
  return persist;
}

/**
 * Returns the ack that the log may send without the core, or null. Only a follower has one, and only if its term is
 * durable and it has nothing else to tell the leader. The order of the log's queue keeps the ack true: after an
 * overwrite, a vote or a reset, this node's messages wait for writes that follow this one, so the ack leaves first.
 */
function offerAck(s: CoreState): AckOffer | null {
  if (s.role !== 'follower' || s.leader === 0 || s.installing !== null) return null;
  if (s.quarantine !== null || s.lossNoticed !== 0) return null;
  if (s.hardStateDirty || s.resetTo !== null || gateOf(s) !== 0) return null;
  const match = s.log.lastIndex;
  return s.verifiedIndex === match ? { to: s.leader, term: s.term, match } : null;
}

/**
 * Called when everything up to and including `ticket` is durable. `acked` is the last ticket whose `ack` has left, or 0
 * if none has.
 */
export function durable(s: CoreState, ticket: number, acked: number): void {
  invariant(
    ticket < s.nextTicket,
    'TICKET_ORDER',
    'write ticket % was reported as durable, but the next ticket to be issued is %',
    ticket,
    s.nextTicket,
  );
  const { pendingPersists } = s;
  if (pendingPersists.length === 0 || pendingPersists[0]!.ticket > ticket) return;
  while (pendingPersists.length > 0 && pendingPersists[0]!.ticket <= ticket) {
    const p = pendingPersists.shift()!;
    if (p.hardState) {
      s.durableTerm = p.hardState.term;
      s.durableVote = p.hardState.vote;
    }
    if (p.lastIndex > s.durableIndex) s.durableIndex = p.lastIndex;
    const isTold = p.ack !== null && p.ticket <= acked && p.ack.term === s.term;
    if (isTold) s.lastAckedMatch = Math.max(s.lastAckedMatch, p.ack.match);
  }
  ownVoteDurable(s);
  if (s.role === 'leader') maybeCommit(s);
  else if (Math.min(s.durableIndex, s.verifiedIndex) > s.lastAckedMatch) s.ackDue = true;
}

/**
 * Returns the ticket of the last write under way that makes a term or vote durable, or 0. New messages wait for that
 * write.
 */
function gateOf(s: CoreState): number {
  let gate = 0;
  for (const p of s.pendingPersists) if (p.hardState) gate = p.ticket;
  return gate;
}

/** Returns the messages that may leave now, from the outbox and from those that had to wait. */
export function releaseMessages(s: CoreState): readonly Outgoing[] {
  const gate = gateOf(s);
  const { outbox } = s;
  s.outbox = [];
  if (gate === 0 && s.gated.length === 0) return outbox;
  const messages: Outgoing[] = [];
  const oldest = s.pendingPersists.length > 0 ? s.pendingPersists[0]!.ticket : s.nextTicket;
  let released = 0;
  while (released < s.gated.length && s.gated[released]!.ticket < oldest) messages.push(s.gated[released++]!);
  if (released > 0) s.gated.splice(0, released);
  for (const o of outbox) {
    if (gate === 0 || isPreVote(o.message)) {
      messages.push(o);
      continue;
    }
    dropRepeated(s.gated, o);
    s.gated.push({ to: o.to, message: o.message, ticket: gate });
  }
  return messages;
}

/**
 * Drops an earlier message to the leader that `next` repeats. The leader keeps sending while this node's disk is
 * stalled, and asks again where the logs agree after each reconnection. Without this, one more answer would wait here
 * each time.
 */
function dropRepeated(gated: GatedMessage[], next: Outgoing): void {
  const earlier = gated.findIndex((g) => g.to === next.to && repeats(next.message, g.message));
  if (earlier !== -1) gated.splice(earlier, 1);
}

/** Whether `next` contains all the information of `earlier`, in the same term. */
function repeats(next: Message, earlier: Message): boolean {
  if (next.kind !== earlier.kind || next.term !== earlier.term) return false;
  if (next.kind === 'appendAck') return !next.rejected && earlier.kind === 'appendAck' && !earlier.rejected;
  return next.kind === 'heartbeatAck' || next.kind === 'lostLog';
}

function isPreVote(m: Message): boolean {
  return (m.kind === 'voteRequest' || m.kind === 'voteResponse') && m.pre;
}
