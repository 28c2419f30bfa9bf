import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, Index, NodeId, Term } from '../../core/types.ts';
import { type CheckedNode, type CoreChecker, fail } from '../checks/core-checker.ts';
import type { SimLog } from './sim-log.ts';

/** Short sleeps are noticed only when they add up to a quarter of a second. */
const CLOCK_SLACK_MS = 300;

/** The cluster's clock as a leader read it, at a time of the run, with the error of its wall clock. */
interface ClockSample {
  readonly clockMs: number;
  readonly atMs: number;
  readonly wallOffsetMs: number;
}

/**
 * Observes one process of a node after every event: its decisions must not be undone while it runs, and everything new
 * is passed to the checker of the whole cluster.
 */
export class NodeWatch {
  readonly #node: CheckedNode;
  readonly #core: RaftCore;
  readonly #checker: CoreChecker;
  readonly #count: (what: string) => void;
  readonly #isRewinding: () => boolean;
  #lastTerm: Term;
  #lastVote: NodeId;
  #lastCommit: Index;
  #lastConfig: Config;
  #lastApplied: Index = 0;
  #lastClock: (ClockSample & { readonly term: Term }) | null = null;
  #ledTerm: Term = 0;
  #resting = false;
  #installing = false;
  #quarantined = false;

  /** Begins with the core in its initial state. `count` is called with the name of each event worth counting. */
  constructor(
    node: CheckedNode,
    checker: CoreChecker,
    count: (what: string) => void,
    isRewinding: () => boolean,
  ) {
    this.#isRewinding = isRewinding;
    this.#node = node;
    this.#core = node.core;
    this.#checker = checker;
    this.#count = count;
    this.#lastTerm = node.core.term;
    this.#lastVote = node.core.vote;
    this.#lastCommit = node.core.commitIndex;
    this.#lastConfig = node.core.config;
  }

  /** Called after every event, so it must be cheap. */
  check(): void {
    const core = this.#core;
    const node = this.#node;
    if (core.term < this.#lastTerm) fail(node, `term went back from ${this.#lastTerm} to ${core.term}`);
    if (core.term === this.#lastTerm && core.vote !== this.#lastVote && this.#lastVote !== 0) {
      fail(node, `voted for ${this.#lastVote} and then for ${core.vote} in term ${core.term}`);
    }
    this.#lastTerm = core.term;
    this.#lastVote = core.vote;
    // A repair may install a snapshot that is older than the state.
    if (core.installing) this.#lastApplied = 0;
    this.#checkCommit();
    const { state } = core;
    // The model does not include decisions of the core that the driver has not executed yet.
    if (state.unwrittenFirst !== 0 || state.resetTo !== null || state.created.length > 0) return;
    if (core.role === 'leader') this.#checker.leads(node, core.term);
    this.#countChanges();
    if (node.log.lastIndex !== core.lastIndex) {
      fail(
        node,
        `its log ends at ${core.lastIndex}, but the entries that it wrote end at ${node.log.lastIndex}`,
      );
    }
  }

  /** Called when this process's machine has applied the commands of an entry. */
  applied(index: Index): void {
    if (index < this.#lastApplied) fail(this.#node, `applied ${index} after ${this.#lastApplied}`);
    this.#lastApplied = index;
    const { commitIndex } = this.#core;
    if (index > commitIndex)
      fail(this.#node, `applied entry ${index}, but the commit index is ${commitIndex}`);
  }

  /**
   * Returns what is wrong with a leader's clock, or null. It must keep pace with time, whatever the wall clock does and
   * however long the host sleeps.
   */
  clockFault(now: ClockSample, drift: number): string | null {
    const before = this.#lastClock;
    const { term } = this.#core;
    this.#lastClock = { ...now, term };
    if (before?.term !== term) return null;
    const passedMs = now.atMs - before.atMs;
    const gainedMs = now.clockMs - before.clockMs - passedMs;
    // A wall clock that is set back hides a sleep at the same time.
    const isHidden = gainedMs < 0 && now.wallOffsetMs < before.wallOffsetMs;
    if (isHidden || Math.abs(gainedMs) <= CLOCK_SLACK_MS + (drift + 0.002) * passedMs) return null;
    return `the cluster's clock gained ${gainedMs} ms in ${passedMs} ms`;
  }

  /**
   * Checks a commitment as soon as the model has the committed entries. A later check could come too late: a leader
   * that commits the entry of a joint configuration starts to leave that configuration, and may be deposed before it
   * can write that change (cluster seed 294014257).
   */
  #checkCommit(): void {
    const { commitIndex, state } = this.#core;
    const isKnown =
      state.resetTo === null && (state.unwrittenFirst === 0 || commitIndex < state.unwrittenFirst);
    if (!isKnown) return;
    const before = this.#lastConfig;
    this.#lastConfig = this.#core.config;
    if (commitIndex === this.#lastCommit) return;
    const hasLed = this.#ledTerm !== 0 && this.#ledTerm === this.#core.term;
    this.#checker.commitMoved(this.#node, this.#lastCommit, commitIndex, [before, this.#core.config], hasLed);
    this.#lastCommit = commitIndex;
    this.#checker.checkLeader(this.#node);
  }

  #countChanges(): void {
    const { role, term, installing, quarantined, state } = this.#core;
    const resting = role === 'leader' && state.quiescenceMs > 0;
    if (resting && !this.#resting) this.#count('rests');
    const led = role === 'leader' ? term : 0;
    if (led !== this.#ledTerm && led !== 0) this.#count('terms led');
    if (installing && !this.#installing) this.#count(this.#isRewinding() ? 'rewinds' : 'snapshots installed');
    if (quarantined && !this.#quarantined) this.#count('quarantines');
    this.#ledTerm = led;
    this.#resting = resting;
    this.#installing = installing;
    this.#quarantined = quarantined;
  }
}

/** Checks that the next process on a disk finds everything that the log had reported as durable. */
export function checkRecovery(node: CheckedNode, before: SimLog, now: SimLog): void {
  const { recovery } = now;
  const damage = recovery.damage ?? recovery.doubt;
  if (damage !== null) {
    fail(node, `recovery finds damage after a crash: ${damage.file} at ${damage.offset}: ${damage.reason}`);
  }
  const { hardState, log } = before.disk;
  const found = recovery.hardState;
  if (found.term < hardState.term) {
    fail(node, `term ${hardState.term} was durable, but recovery found term ${found.term}`);
  }
  if (found.term === hardState.term && found.vote !== hardState.vote && hardState.vote !== 0) {
    fail(
      node,
      `a vote for node ${hardState.vote} in term ${found.term} was durable, but recovery found the vote ${found.vote}`,
    );
  }
  const from = Math.max(log.prevIndex, now.disk.log.prevIndex, recovery.snapshot?.index ?? 0);
  for (const entry of log.entries) {
    if (entry.index <= from) continue;
    const again = now.disk.log.get(entry.index);
    if (again?.id === entry.id) continue;
    // The entry was about to be replaced, and has been. The entries after it were removed with it.
    if (again && again.term > entry.term) break;
    const what = `entry ${entry.index}/${entry.term} was durable and is gone`;
    fail(node, `${what} (log ends at ${recovery.lastIndex})`);
  }
}
