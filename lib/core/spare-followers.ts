/**
 * In a steady stream of small entries, each one costs every follower a wake-up, a sync and an ack, although a commit needs
 * only some of them. A follower that keeps coming too late for the commit is *spare*: the leader holds its entries back
 * for a moment, and sends them together. Whenever it does, all followers race again, so the fastest ones are the needed ones.
 * If a commit is late, nothing is held back.
 *
 * To the rest of Raft, this is a slow network. What counts as committed does not change.
 */
import type { Progress } from './progress.ts';
import type { CoreState } from './state.ts';
import type { NodeId } from './types.ts';

/** This many commits that are less than half a hold apart are a stream. A burst would save little. */
const STREAM_COMMITS = 128;
/**
 * By default, a follower is spare once it has lost this many races in a row. Between equally fast ones, a commit gains from
 * whichever happens to be first, and holding one back would make callers wait longer.
 */
const LOST_RACES = 8;
/** An interruption counts against this many of them. */
const INTERRUPTION_COST = 4;
/** A larger entry is one: its commands cost more than its sync, and a busy cluster gains from the faster of two followers. */
const MAX_STREAM_ENTRY_BYTES = 64 << 10;
/** More than this gains nothing from sharing a sync, and would delay a follower that has to take over. */
const MAX_HELD_BYTES = 256 << 10;
const MAX_HELD_ENTRIES = 64;
/** A commit is late after this many times the usual duration, but no sooner than a timer can tell. */
const LATE_FACTOR = 2;
const MIN_LATE_MS = 2;
/** The weight of the latest commit in the usual duration. */
const WEIGHT = 1 / 8;

/** What a leader knows of its last commits. */
export interface CommitPace {
  /** How many have come in close succession, less the cost of interruptions, and when the last one did. */
  streak: number;
  lastMs: number;
  usualMs: number;
  /** Since when the next one is awaited; `Infinity` if all entries are committed. */
  awaitedMs: number;
}

/** Called when the leader's commit index has advanced. */
export function chooseSpares(s: CoreState): void {
  const { spareHoldMs = 0, spareAfterRaces = LOST_RACES } = s.options;
  if (spareHoldMs === 0) return;
  const { commitPace: pace, commitIndex, nowMs } = s;
  // One stall of a second must not make the next hundred commits wait for a follower that has just died.
  if (pace.awaitedMs <= nowMs)
    pace.usualMs += WEIGHT * (Math.min(nowMs, lateAtMs(pace)) - pace.awaitedMs - pace.usualMs);
  const isFast = nowMs - pace.lastMs < spareHoldMs / 2 && s.log.sizeAt(commitIndex) <= MAX_STREAM_ENTRY_BYTES;
  pace.streak = isFast
    ? Math.min(pace.streak + 1, 2 * STREAM_COMMITS)
    : Math.max(pace.streak - INTERRUPTION_COST, 0);
  const isStream = isFast && pace.streak >= STREAM_COMMITS;
  pace.lastMs = nowMs;
  pace.awaitedMs = Infinity;
  for (const pr of s.progress.values()) {
    if (pr.match >= commitIndex) pr.lostRaces = 0;
    // Those that have the entry are a quorum with the leader, whatever copies and zones a write needs.
    if (!isStream || pr.match >= commitIndex || nowMs < pr.servesUntilMs) pr.heldUntilMs = null;
    // One that has not even been sent the entry is catching up.
    else if (pr.next > commitIndex && ++pr.lostRaces >= spareAfterRaces)
      pr.heldUntilMs ??= nowMs + spareHoldMs;
  }
}

/** Called before the leader sends entries. Ends the holds that are over. */
export function reviewSpares(s: CoreState): void {
  const { commitPace: pace, nowMs } = s;
  if (s.commitIndex < s.log.lastIndex) pace.awaitedMs = Math.min(pace.awaitedMs, nowMs);
  const needsAll = nowMs >= lateAtMs(pace) || s.transfer !== null || s.configs.currentIndex > s.commitIndex;
  for (const pr of s.progress.values()) {
    if (pr.heldUntilMs === null) continue;
    if (needsAll || nowMs >= pr.heldUntilMs || pr.state !== 'replicate' || lacksMuch(s, pr))
      pr.heldUntilMs = null;
  }
}

/** Returns when entries that are held back must leave, even if nothing happens. */
export function spareDeadlineMs(s: CoreState): number {
  let dueMs = Infinity;
  for (const { heldUntilMs, next } of s.progress.values())
    if (heldUntilMs !== null && next <= s.log.lastIndex)
      // With some slack, they leave with the next entry of the stream, and need no turn of their own.
      dueMs = Math.min(dueMs, heldUntilMs + s.options.spareHoldMs! / 4, lateAtMs(s.commitPace));
  return dueMs;
}

/** Called when a follower has passed on a request. Its clients may wait for what it applies, so it is not spare for a while. */
export function servesClients(s: CoreState, id: NodeId): void {
  const pr = s.progress.get(id);
  if (pr === undefined) return;
  pr.servesUntilMs = s.nowMs + s.options.electionTimeoutMs;
  pr.heldUntilMs = null;
}

function lateAtMs({ awaitedMs, usualMs }: CommitPace): number {
  return awaitedMs + Math.max(LATE_FACTOR * usualMs, MIN_LATE_MS);
}

function lacksMuch({ log }: CoreState, { next }: Progress): boolean {
  if (next <= log.prevIndex || log.lastIndex - next >= MAX_HELD_ENTRIES) return true;
  let bytes = 0;
  for (let index = next; index <= log.lastIndex; index++) bytes += log.sizeAt(index);
  return bytes >= MAX_HELD_BYTES;
}
