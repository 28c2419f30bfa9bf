/*
 * What a node does about a bad page, which is a record of a page file that does not verify or cannot be read.
 * A node repairs or waits: only an operator gives up what may have been answered. Each stage begins when the
 * one before it has failed.
 *
 * 1. Correct locally. A read tries the parity of its block (lib/bytes/paging/block-parity.ts), and the second copy of an inner
 *    page (lib/log/pages/inner-copies.ts). Only then is the page listed as bad (lib/bytes/paging/bad-pages.ts). Unless its
 *    checksum is wrong, it is read repeatedly: the error may be transient, and a missing file may reappear.
 *
 * 2. Fetch. The node asks its peers for the keys or bytes that the page held, and builds a new one (pages/page-fetch.ts,
 *    pages/page-supply.ts). Meanwhile it serves all else, and queries that need the page get `BUSY`. A command that meets the
 *    page leaves the state half changed. So the node leaves service, goes back to its snapshot, and applies its log up to the
 *    entry before (pages/rewind.ts, blocked-entry.ts). If pages will not do, or cost more, it fetches the leader's snapshot
 *    (pages/bulk-repair.ts). If that has damage, too, it first saves its own state (loss/last-copy.ts). Nothing in pages/ changes
 *    a result.
 *
 * 3. Fail alone. If no member has the page, it stays as it is, and is asked for at intervals. Calls that need it fail with
 *    `DATA_LOST`: the leader keeps such commands out of the log (loss/lost-commands.ts), parks such jobs
 *    (loss/lost-jobs.ts), and pauses such timers (loss/lost-timers.ts). A command that is in the log already is refused only if
 *    all members are blocked at it, and none can have answered it (loss/repair-notices.ts, loss/answered-commands.ts,
 *    loss/verdict.ts). If it lacks only the body of a job, it runs without that.
 *
 * 4. Wait. Otherwise the node applies nothing more, keeps its files, and says what ends the wait (loss/ways-out.ts): a member or
 *    a file that comes back, a restore, or `cordwood recover`, which lists the commands that it drops (lib/restore/recover/recover.ts).
 *    Lost keys stay lost until an operator overwrites or discards them (loss/discard-lost.ts).
 *
 * In each turn, page-repair.ts collects the facts, and takes the step that `nextStep` returns. docs/internals/paging.md has the
 * details, under "Repair".
 */

export type RepairState =
  | 'healthy'
  | 'fetching'
  | 'rewinding'
  | 'supplying'
  | 'needs a snapshot'
  | 'needs an operator';

export type RepairStep =
  | 'rest'
  | 'read again'
  | 'fetch pages'
  | 'fetch pages or a snapshot'
  | 'rewind'
  | 'replay'
  | 'return to the kept state'
  | 'supply'
  | 'try a snapshot first'
  | 'fetch a snapshot'
  | 'fetch a snapshot past the entry'
  | 'fetch a snapshot or stop'
  | 'wait for an operator';

export const STATE_DURING: Readonly<Record<RepairStep, RepairState>> = {
  rest: 'healthy',
  'read again': 'fetching',
  'fetch pages': 'fetching',
  'fetch pages or a snapshot': 'fetching',
  rewind: 'rewinding',
  replay: 'rewinding',
  'return to the kept state': 'rewinding',
  supply: 'supplying',
  'try a snapshot first': 'needs a snapshot',
  'fetch a snapshot': 'needs a snapshot',
  'fetch a snapshot past the entry': 'needs a snapshot',
  'fetch a snapshot or stop': 'needs a snapshot',
  'wait for an operator': 'needs an operator',
};

export interface RepairFacts {
  /** Whether the leader's snapshot is the quickest repair, and may still come (`BulkRepair`). */
  readonly awaitsSnapshot: boolean;
  /** Whether a command has met a bad page, and has left the state half changed. */
  readonly isHalfChanged: boolean;
  /** Whether the read error for that page is so recent that it may be transient. */
  readonly mayPass: boolean;
  readonly canRewind: boolean;
  /**
   * Whether an entry needs a page that no peer has supplied, and this node has kept a state that includes the
   * entry.
   */
  readonly hasKeptState: boolean;
  /** Whether a replay of the log would rebuild a bad page. */
  readonly logHasPage: boolean;
  /** Whether a peer may have a bad page, but can send it only with its snapshot. */
  readonly snapshotHasPage: boolean;
  /** Whether the leader has run the entry at which this node is blocked. */
  readonly isLeftBehind: boolean;
  /** Whether the running members can neither run that entry nor refuse its command. */
  readonly hasNoWayPast: boolean;
  readonly badPages: 'none' | 'few' | 'many';
  /** Whether a peer needs this node to stay at an entry. */
  readonly isSupplying: boolean;
  /** Whether the state is older than one that this node has served, or is about to be. */
  readonly isReplaying: boolean;
}

/** Returns what a node does next about bad pages. The first rule that applies decides. */
export function nextStep(facts: RepairFacts): RepairStep {
  if (facts.awaitsSnapshot) return 'try a snapshot first';
  if (facts.isHalfChanged) {
    if (!facts.canRewind) return 'fetch a snapshot or stop';
    return facts.mayPass ? 'read again' : 'rewind';
  }
  if (facts.hasKeptState) return 'return to the kept state';
  if (facts.logHasPage) return facts.canRewind ? 'rewind' : 'fetch a snapshot or stop';
  if (facts.snapshotHasPage) return 'fetch a snapshot';
  if (facts.isLeftBehind) return 'fetch a snapshot past the entry';
  if (facts.hasNoWayPast) return 'wait for an operator';
  if (facts.badPages === 'many') return 'fetch pages or a snapshot';
  if (facts.isSupplying) return 'supply';
  if (facts.badPages === 'few') return 'fetch pages';
  return facts.isReplaying ? 'replay' : 'rest';
}
