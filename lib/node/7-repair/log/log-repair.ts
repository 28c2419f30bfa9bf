import type { EntriesOffer, EntryRange } from '../../../../protocol/peer/peer-log-repair.ts';
import type { RecoveryStep } from '../../../core/recovery/steps.ts';
import type { EntryId, NodeId } from '../../../core/types.ts';
import type { LogHelp, RebuildProgress } from '../../../log/log-store.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { QuarantineGuard } from './quarantine-guard.ts';
import { describeDoubt, describeSilence } from './quarantine-obstacles.ts';
import type { EntryCache } from '../../2-batch-writes/entry-cache.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { EndPoll } from './end-poll.ts';
import { type EntryCounts, EntryFetch } from './entry-fetch.ts';
import { EntryQueries, type EntryQueriesDeps, NO_ENTRIES } from './entry-queries.ts';
import { LogAdoption, type LogAdoptionDeps } from './log-adoption.ts';
import { logGuesses } from './log-guesses.ts';
import { type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

export interface LogRepairDeps extends EntryQueriesDeps, LogAdoptionDeps, Pick<CommonDeps, 'clock'> {
  readonly cache: Pick<EntryCache, 'reset'>;
  readonly quarantine: Pick<QuarantineGuard, 'advanceRecovery' | 'ended' | 'obstacle'>;
}

/** A leader may replace the log once there has been no progress for so many election timeouts. */
const PATIENCE_TIMEOUTS = 2;

/**
 * Repairs the log of a node that has started with damage in it, by fetching the missing entries from whoever has them.
 * So nodes whose logs are all damaged repair each other, and nothing is fetched that is still there. The core decides
 * whether the log is rebuilt, and up to which entry. This class also builds the other parts in this folder.
 */
export class LogRepair {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly counts: EntryCounts & { logCorrections: number };
  readonly peerFrames: PeerFrames;
  readonly #deps: LogRepairDeps;
  readonly #queries: EntryQueries;
  readonly #endPoll: EndPoll;
  /** Set if there was nothing to repair, or the repair has ended. */
  #isOver = false;
  /** The entry up to which the log was last asked to rebuild itself. */
  #end: EntryId | undefined;
  #wanted: EntryRange | null = null;
  #isRunning = false;
  #leader: NodeId = 0;
  #dueMs = 0;
  #progressMs: number;
  /** The peers that have been asked for what is wanted now, and those that have answered. */
  readonly #asked = new Set<NodeId>();
  readonly #answered = new Set<NodeId>();
  /** The peers that have not answered the last request. They may be frozen, so they are asked last. */
  readonly #silent = new Set<NodeId>();

  constructor(deps: LogRepairDeps) {
    const { core, log, options } = deps;
    this.#deps = deps;
    this.counts = {
      logCorrections: log.recovery.corrections?.length ?? 0,
      repairedEntries: 0,
      repairedEntryBytes: 0,
    };
    this.#isOver = !core.keepDamagedLog(true);
    this.#progressMs = options.runtime.now();
    const queries = (this.#queries = new EntryQueries(deps, (end) => adoption.begin(end)));
    const fetch = new EntryFetch(deps, queries, this.counts);
    const adoption: LogAdoption = new LogAdoption(deps, queries);
    this.#endPoll = new EndPoll(deps, queries);
    this.peerFrames = queries.peerFrames;
    log.fetchEntry = (index) => fetch.fetch(index);
  }

  /** See `EntryQueries.members`. Includes members that are down. */
  get members(): NodeId[] {
    return this.#queries.members;
  }

  nextTurnMs(): number {
    return Math.min(this.#isOver || this.#isRunning ? Infinity : this.#dueMs, this.#endPoll.nextTurnMs());
  }

  turn(now: number): void {
    this.#advance(now);
    this.#endPoll.turn(now);
  }

  close(): void {
    this.#queries.close();
  }

  #advance(now: number): void {
    if (this.#isOver || this.#isRunning) return;
    const { core, failed, loop, options, quarantine, registry, wake } = this.#deps;
    // A new leader may have repaired its own log since it was asked.
    if (core.leader !== this.#leader) this.#restartAsking();
    this.#leader = core.leader;
    if (!core.keepDamagedLog(this.#leaderMaySupply(now)) || registry.eviction !== null) {
      this.#giveUp();
      return;
    }
    const step = quarantine.advanceRecovery();
    quarantine.obstacle = this.#obstacle(step);
    if (step?.kind === 'rebuild' && this.#end === undefined) this.#restartAsking();
    if (now < this.#dueMs && this.#queries.peers.every((peer) => this.#asked.has(peer))) return;
    this.#dueMs = now + options.electionTimeoutMs;
    if (step === null) return;
    this.#isRunning = true;
    this.#round()
      .catch((error: unknown) => loop.stopped || failed(error as Error))
      .finally(() => {
        this.#isRunning = false;
        wake();
      });
  }

  /** A leader that has already answered cannot supply the entries: it has only a snapshot, or different entries. */
  #leaderMaySupply(now: number): boolean {
    const { core, options } = this.#deps;
    if (this.#answered.has(core.leader)) return false;
    return now - this.#progressMs < PATIENCE_TIMEOUTS * options.electionTimeoutMs;
  }

  /** Asks one peer after the other, until one has helped. */
  async #round(): Promise<void> {
    const { core, loop, options } = this.#deps;
    const { peers } = this.#queries;
    // Nothing is guessed in the first round: the others may be about to repair themselves, or to elect a leader.
    const isRepeated = this.#queries.members.every((id) => this.#answered.has(id));
    for (const peer of peers) this.#asked.add(peer);
    if (this.#wanted === null && (await this.#repairWith({}))) return;
    const rank = (peer: NodeId): number => (this.#silent.has(peer) ? 2 : peer === core.leader ? 0 : 1);
    for (const peer of peers.sort((a, b) => rank(a) - rank(b))) {
      const offer = await this.#queries.ask(peer, this.#wanted ?? NO_ENTRIES, this.#stuckAt(peer));
      if (offer !== null && (await this.#take(peer, offer))) return;
      if (offer !== null) continue;
      this.#silent.add(peer);
      this.#dueMs = Math.min(this.#dueMs, loop.now + options.heartbeatMs);
    }
    const wanted = this.#wanted;
    if (wanted !== null && core.leader === 0 && isRepeated)
      await this.#repairWith({ lastResortFrom: wanted.first });
  }

  #stuckAt(peer: NodeId): EntryId | null {
    if (!this.#answered.has(peer) || this.#deps.core.leader !== 0) return null;
    return this.#rebuildEnd() ?? null;
  }

  #take(from: NodeId, { copies }: EntriesOffer): Promise<boolean> {
    this.#answered.add(from);
    this.#silent.delete(from);
    return this.#repairWith({ from, copies });
  }

  /** Resolves to whether there was progress, or the repair is over. */
  async #repairWith(help: Omit<LogHelp, 'end'>): Promise<boolean> {
    const { log, loop, options, registry } = this.#deps;
    if (loop.stopped || registry.eviction !== null) return true;
    this.#end = this.#rebuildEnd();
    const progress = await log.rebuild({ ...help, end: this.#end });
    const { recovery, refusal, wanted } = progress;
    if (refusal !== null) {
      options.logger.warn({}, `only a leader can replace the damaged log: ${refusal}`);
      this.#giveUp();
    } else if (recovery !== null) this.#finish(progress);
    else if (wanted?.first === this.#wanted?.first && wanted?.last === this.#wanted?.last) return false;
    this.#wanted = wanted;
    this.#restartAsking();
    return true;
  }

  #restartAsking(): void {
    this.#asked.clear();
    this.#answered.clear();
    this.#progressMs = this.#dueMs = this.#deps.options.runtime.now();
  }

  #rebuildEnd(): EntryId | undefined {
    const step = this.#deps.quarantine.advanceRecovery();
    return step?.kind === 'rebuild' ? step.end : undefined;
  }

  #finish({ recovery, guessed, entries, bytes }: RebuildProgress): void {
    const { cache, clock, core, loop, options, quarantine, registry } = this.#deps;
    logGuesses(options.logger, guessed);
    this.counts.logCorrections += guessed.length;
    this.#isOver = true;
    quarantine.obstacle = null;
    if (loop.stopped || registry.eviction !== null) return;
    core.logRebuilt(recovery!);
    cache.reset(core.lastIndex + 1);
    clock.observe(recovery!.lastTimeMs);
    registry.follow(core.config, core.configIndex);
    quarantine.ended();
    core.campaignSoon();
    this.counts.repairedEntries += entries;
    this.counts.repairedEntryBytes += bytes;
    options.logger.info(
      { entries, bytes },
      'the log has been repaired from other nodes: the quarantine is over',
    );
  }

  #giveUp(): void {
    this.#isOver = true;
    this.#deps.quarantine.obstacle = null;
    this.#deps.core.abandonRepair();
  }

  #obstacle(step: RecoveryStep | null): string | null {
    const { core } = this.#deps;
    if (step?.kind === 'ask') return `The end of the log is lost. ${describeSilence(step.silent)}`;
    if (step?.kind === 'inDoubt') return describeDoubt(step.others);
    const wanted = this.#wanted;
    if (core.leader !== 0 || wanted === null) return null;
    const silent = this.#queries.members.filter((id) => !this.#answered.has(id));
    const what = `Entry ${Math.max(wanted.first, wanted.last)} is missing${wanted.first < wanted.last ? ', as are some earlier entries' : ''}`;
    return silent.length > 0
      ? `${what}. ${describeSilence(silent)}`
      : `${what}, and no other log has a good copy. If no leader is elected, stop all nodes ` +
          'and run cordwood recover with all their data directories: the recovery keeps all ' +
          'other entries. If files were deleted or replaced, put them back instead';
  }
}
