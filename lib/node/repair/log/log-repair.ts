import type { EntriesOffer, EntryRange } from '../../../../protocol/peer/peer-log-repair.ts';
import type { EntryId, NodeId } from '../../../core/types.ts';
import type { GuessedEntry, LogEnding, LogHelp, MendingProgress } from '../../../log/log-store.ts';
import { laterOf } from '../../../log/repair/log-assembly.ts';
import type { Logger } from '../../../util/logger.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../common-deps.ts';
import { endingOf, type QuarantineGuard } from '../../health/quarantine-guard.ts';
import type { EntryCache } from '../../loop/entry-cache.ts';
import type { PeerMemory } from '../../peers/peer-registry.ts';
import { type EntryQuestions, NO_ENTRIES } from './entry-questions.ts';

export interface LogRepairDeps extends Pick<
  CommonDeps,
  'core' | 'clock' | 'log' | 'loop' | 'options' | 'registry' | 'wake' | 'failed'
> {
  readonly cache: Pick<EntryCache, 'reset'>;
  readonly entryQuestions: Pick<EntryQuestions, 'ask' | 'peers' | 'members'>;
  readonly environment: { readonly memory: PeerMemory };
  readonly quarantine: Pick<QuarantineGuard, 'end' | 'obstacle'>;
}

export const ENDS_IN_DOUBT: string =
  'several nodes cannot tell exactly where their logs ended: writes ' +
  'after this entry that only those nodes stored may be lost';

export function logGuesses(logger: Logger, guessed: readonly GuessedEntry[]): void {
  for (const { index } of guessed)
    logger.error(
      { index },
      'recovered a log entry from two damaged blocks that contain identical copies of it',
    );
}

/** A leader may replace the log once there has been no progress for so many election timeouts. */
const PATIENCE_TIMEOUTS = 2;

/**
 * Repairs the log of a node that has started with damage in it, by fetching the missing entries from whoever has them.
 * So nodes whose logs are all damaged repair each other, and nothing is fetched that is still there.
 */
export class LogRepair {
  readonly counts: { logCorrections: number; repairedEntries: number; repairedEntryBytes: number };
  readonly #deps: LogRepairDeps;
  /** Null if there is nothing to repair, or no longer. */
  #ending: LogEnding | null;
  #wanted: EntryRange | null = null;
  #isRunning = false;
  #leader: NodeId = 0;
  #dueMs = 0;
  #progressMs: number;
  /** The peers that have been asked for what is wanted now, and those that have answered. */
  readonly #asked = new Set<NodeId>();
  readonly #answered = new Set<NodeId>();
  /** Those that have not answered the last question. They may be frozen, so they are asked last. */
  readonly #silent = new Set<NodeId>();
  /** Where the logs of the others end, as far as they know. */
  readonly #ends = new Map<NodeId, EntryId & { readonly isExact: boolean }>();

  constructor(deps: LogRepairDeps) {
    const { core, log, options } = deps;
    this.#deps = deps;
    this.counts = {
      logCorrections: log.recovery.mended?.length ?? 0,
      repairedEntries: 0,
      repairedEntryBytes: 0,
    };
    this.#ending = endingOf(deps);
    this.#progressMs = options.runtime.now();
    if (this.#ending !== null) core.keepDamagedLog(true);
  }

  nextTurnMs(): number {
    return this.#ending === null || this.#isRunning ? Infinity : this.#dueMs;
  }

  turn(now: number): void {
    if (this.#ending === null || this.#isRunning) return;
    const { core, entryQuestions, failed, loop, options, quarantine, registry, wake } = this.#deps;
    // A new leader may have repaired its own log since it was asked.
    if (core.leader !== this.#leader) this.#askAnew();
    this.#leader = core.leader;
    const keeps = this.#hasHope(now);
    if (!core.keepDamagedLog(keeps) || registry.eviction !== null) {
      this.#giveUp();
      return;
    }
    quarantine.obstacle = this.#obstacle();
    if (now < this.#dueMs && entryQuestions.peers.every((peer) => this.#asked.has(peer))) return;
    this.#dueMs = now + options.electionTimeoutMs;
    if (!keeps) return;
    this.#isRunning = true;
    this.#round()
      .catch((error: unknown) => loop.stopped || failed(error as Error))
      .finally(() => {
        this.#isRunning = false;
        wake();
      });
  }

  /** Without a leader there is no other way. A leader that has had its turn has only a snapshot, or other entries. */
  #hasHope(now: number): boolean {
    const { core, entryQuestions, options, registry } = this.#deps;
    const { leader } = core;
    if (leader === 0) return true;
    if (!this.#ending!.isExact || this.#answered.has(leader)) return false;
    if (registry.connected.has(leader) && !entryQuestions.peers.includes(leader)) return false;
    return now - this.#progressMs < PATIENCE_TIMEOUTS * options.electionTimeoutMs;
  }

  /** Asks one peer after the other, until one has helped. */
  async #round(): Promise<void> {
    const { core, entryQuestions, loop, options } = this.#deps;
    const { peers } = entryQuestions;
    // Nothing is guessed in the first round: the others may be about to repair themselves, or to elect a leader.
    const isRepeated = entryQuestions.members.every((id) => this.#answered.has(id));
    for (const peer of peers) this.#asked.add(peer);
    if (this.#wanted === null && (await this.#mend({ end: this.#furthestEnd() }))) return;
    const rank = (peer: NodeId): number => (this.#silent.has(peer) ? 2 : peer === core.leader ? 0 : 1);
    for (const peer of peers.sort((a, b) => rank(a) - rank(b))) {
      const offer = await entryQuestions.ask(peer, this.#wanted ?? NO_ENTRIES, this.#stuckAt(peer));
      if (offer !== null && (await this.#take(peer, offer))) return;
      if (offer !== null) continue;
      this.#silent.add(peer);
      this.#dueMs = Math.min(this.#dueMs, loop.now + options.heartbeatMs);
    }
    const wanted = this.#wanted;
    if (wanted !== null && core.leader === 0 && isRepeated)
      await this.#mend({ end: this.#furthestEnd(), lastResortFrom: wanted.first });
  }

  #stuckAt(peer: NodeId): EntryId | null {
    if (!this.#answered.has(peer) || this.#deps.core.leader !== 0) return null;
    return this.#ending!.isExact ? this.#ending : (this.#furthestEnd() ?? null);
  }

  #take(from: NodeId, { end, isExact, copies }: EntriesOffer): Promise<boolean> {
    this.#answered.add(from);
    this.#silent.delete(from);
    if (end !== null) this.#ends.set(from, { ...end, isExact });
    return this.#mend({ from, copies, end: this.#furthestEnd() });
  }

  /** Resolves to whether there was progress, or the repair is over. */
  async #mend(help: LogHelp): Promise<boolean> {
    const { core, log, loop, options, registry } = this.#deps;
    if (loop.stopped || registry.eviction !== null) return true;
    if (help.end !== undefined) {
      core.learnTerm(help.end.term);
      core.boundLoss(help.end);
    }
    const progress = await log.mend(help);
    const { recovery, refusal, wanted } = progress;
    if (refusal !== null) {
      options.logger.warn({}, `only a leader can replace the damaged log: ${refusal}`);
      this.#giveUp();
    } else if (recovery !== null) this.#regain(progress);
    else if (wanted?.first === this.#wanted?.first && wanted?.last === this.#wanted?.last) return false;
    this.#wanted = wanted;
    this.#askAnew();
    return true;
  }

  #askAnew(): void {
    this.#asked.clear();
    this.#answered.clear();
    this.#progressMs = this.#dueMs = this.#deps.options.runtime.now();
  }

  /**
   * For a log whose own end is not known exactly: returns the end that would win an election among all members, once all have
   * said theirs. That log has every committed entry of which anybody has a trace. A majority would not do: the one other
   * node that has an entry which was committed with this node's help may be the one that is silent.
   */
  #furthestEnd(): EntryId | undefined {
    if (this.#ending!.isExact || this.#deps.entryQuestions.members.some((id) => !this.#ends.has(id)))
      return undefined;
    return [...this.#ends.values()].reduce<EntryId>(laterOf, this.#ending!);
  }

  #regain({ recovery, guessed, entries, bytes }: MendingProgress): void {
    const { cache, clock, core, loop, options, quarantine, registry } = this.#deps;
    const { isExact, isSeen } = this.#ending!;
    if (!isExact && !isSeen && [...this.#ends.values()].some((end) => !end.isExact))
      options.logger.warn({ index: recovery!.lastIndex }, ENDS_IN_DOUBT);
    logGuesses(options.logger, guessed);
    this.counts.logCorrections += guessed.length;
    this.#ending = null;
    quarantine.obstacle = null;
    if (loop.stopped || registry.eviction !== null) return;
    core.regainLog(recovery!);
    cache.reset(core.lastIndex + 1);
    clock.observe(recovery!.lastTimeMs);
    registry.follow(core.config, core.configIndex);
    quarantine.end();
    core.campaignSoon();
    this.counts.repairedEntries += entries;
    this.counts.repairedEntryBytes += bytes;
    options.logger.info(
      { entries, bytes },
      'the log has been repaired from other nodes: the quarantine is over',
    );
  }

  #giveUp(): void {
    this.#ending = null;
    this.#deps.quarantine.obstacle = null;
    this.#deps.core.keepDamagedLog(false);
  }

  #obstacle(): string | null {
    if (this.#deps.core.leader !== 0) return null;
    const wanted = this.#wanted;
    const silent = this.#deps.entryQuestions.members.filter(
      (id) => !(wanted === null ? this.#ends : this.#answered).has(id),
    );
    const what =
      wanted === null
        ? 'The end of the log is lost'
        : `Entry ${Math.max(wanted.first, wanted.last)} is missing${wanted.first < wanted.last ? ', as are some earlier entries' : ''}`;
    return silent.length > 0
      ? `${what}. This node is waiting for ${namedNodes(silent)}: start ` +
          'all members, with the same Cordwood version as this node'
      : `${what}, and no other log has a good copy. If no leader is elected, stop all nodes ` +
          'and run cordwood recover with all their data directories: the recovery keeps all ' +
          'other entries. If files were deleted or replaced, put them back instead';
  }
}
