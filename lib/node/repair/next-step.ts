/*
 * A node with a bad page corrects it locally, or fetches it from a peer. If no member has it, whatever nobody was answered fails
 * alone. Otherwise the node waits for an operator. There is no further step: see docs/internals/paging.md, "Repair".
 *
 * 1. Correct: lib/bytes/paging/block-parity.ts, before a page counts as bad.
 * 2. Fetch: heal/, in the order that this file decides.
 * 3. Fail alone: loss/verdict.ts, from the notices that blocked-entry.ts exchanges. This cannot be taken back.
 * 4. Wait: loss/ways-out.ts says what ends it.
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
  /** Whether the disk has failed to read that page so recently that the error may pass. */
  readonly mayPass: boolean;
  readonly canRewind: boolean;
  /** Whether an entry needs a page that nobody has supplied, and this node has kept a state in which it has run. */
  readonly hasKeptState: boolean;
  /** Whether a replay of the log would write a bad page anew. */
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
