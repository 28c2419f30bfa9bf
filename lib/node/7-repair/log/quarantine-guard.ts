import { basename } from 'node:path';
import { Status } from '../../../../protocol/constants.ts';
import { parseSnapshotName } from '../../../log/snapshots/snapshot-format.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isVoter } from '../../../core/quorum.ts';
import type { RecoveryStep } from '../../../core/recovery/steps.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import type { LogDamage, LogEnding, Recovery } from '../../../log/log-store.ts';
import type { Logger } from '../../../util/logger.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../../0-base/holds/node-hold.ts';
import type { PeerMemory } from '../../0-base/peers/peer-registry.ts';
import { describeDoubt } from './quarantine-obstacles.ts';
import { type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

/** After this many election timeouts without a leader, the log explains to the operator what that may mean. */
const LONELY_TIMEOUTS = 10;

/** This status makes clients try another node. */
const IN_QUARANTINE: RequestRefusal = {
  status: Status.noLeader,
  message: 'this node is in quarantine and does not serve requests: use another node',
};

const UNUSABLE_SNAPSHOT =
  'the snapshot cannot be used. Check that the whole directory is mounted and ' +
  'readable, and start the node again. If page files are permanently lost, restore ' +
  'a backup, or save the remaining data with `cordwood recover --force`';

/** Returns `<file> at offset <n>: <reason>`, the form of all reports of damage. */
export function describeDamage(damage: LogDamage): string {
  const { file, offset, reason } = damage;
  return reason.startsWith(file) ? reason : `${file} at offset ${offset}: ${reason}`;
}

/**
 * Whether this is the only node of its cluster, by `config`, the newest configuration that can be found, and by the
 * nodes it has met.
 *
 * Both are needed: a cluster that began with one node may have grown since, which only its log shows. If those entries
 * are lost, the configuration is the original one again, and the node would elect itself without the data of the
 * others.
 */
export function isAlone(id: NodeId, config: Config, memory: PeerMemory): boolean {
  // This node waits to be added to a cluster of other nodes.
  if (config.members.length === 0) return false;
  if (config.members.some((m) => m.id !== id && isVoter(config, m.id))) return false;
  if ((memory.damage ?? null) !== null) return false;
  return memory.known.every(([met]) => config.retired?.includes(met) === true);
}

/**
 * Returns how to start after a recovery: null for a normal start, or the reason for a start in quarantine.
 *
 * @throws CordwoodError `LOG_DAMAGED` if no other node can help: this node is alone, or it cannot tell in which terms
 *   it has voted
 */
export function quarantineReason(recovery: Recovery, alone: boolean, logger: Logger): string | null {
  const { damage, doubt, shortPages } = recovery;
  if (alone && shortPages?.areAllMissing === true)
    throw new CordwoodError('LOG_DAMAGED', `${UNUSABLE_SNAPSHOT}: ${shortPages.reason}`);
  if (shortPages !== undefined) logger.error({ code: 'PAGES_DAMAGED' }, shortPages.reason);
  if (damage === null) {
    if (doubt === null) return null;
    if (!alone) return describeDamage(doubt);
    logger.warn(
      { file: doubt.file, needsOperator: true },
      `the log is complete, so the node continues alone: ${describeDamage(doubt)}`,
    );
    return null;
  }
  const where = describeDamage(damage);
  if (!recovery.hardStateKnown) {
    const text =
      "the log is damaged, and so is the second copy of this node's vote record; if files " +
      'were replaced (including the identity file), put them back; otherwise ' +
      (alone ? 'try `cordwood recover`, or restore a backup' : 'remove this node and add it again');
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${where}`);
  }
  if (alone && parseSnapshotName(basename(damage.file)) !== undefined) {
    // Otherwise it is another node's, or the disk has failed to read it.
    const isRotten = [`${damage.file}: `, `${damage.file} is cut short`].some((start) =>
      damage.reason.startsWith(start),
    );
    const text = isRotten
      ? 'the snapshot is damaged beyond what its parity file can repair, and no other node has a copy: restore a backup'
      : UNUSABLE_SNAPSHOT;
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${where}`);
  }
  if (alone && recovery.prevIndex > (recovery.snapshot?.index ?? 0) && recovery.doubtfulPages !== undefined) {
    const text =
      'the newest snapshot or the beginning of the log is missing. Check that the whole directory is copied or mounted, ' +
      'and start the node again. Otherwise try `cordwood recover`, or restore a backup';
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${where}`);
  }
  if (alone) {
    const text =
      'the log is damaged and no other node has a copy; if files were deleted or replaced, put them back; otherwise ' +
      '`cordwood recover` saves all other entries and lists those that are lost, and a backup may have those too';
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${where}`);
  }
  return where;
}

/**
 * Returns the newest configuration that can be found on a damaged disk. It names the nodes that may be able to help.
 */
export function newestConfig(recovery: Recovery, fallback: Config): Config {
  const inLog = recovery.configs.at(-1);
  const { snapshot } = recovery;
  if (inLog !== undefined && inLog.index > (snapshot?.configIndex ?? 0)) return inLog.config;
  return snapshot?.config ?? fallback;
}

export interface QuarantineDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'log' | 'options' | 'registry' | 'wake' | 'failed'
> {
  readonly logRepair: { readonly members: readonly NodeId[] };
  readonly environment: { readonly memory: Pick<PeerMemory, 'damage' | 'resumeWrites'> };
}

/**
 * Returns where the damaged log ended, if the node may rejoin with that log. A node that has lost its list of
 * peers may not: it might form a quorum with a node that came back empty.
 */
function endingOf({ environment, log }: Pick<QuarantineDeps, 'environment' | 'log'>): LogEnding | null {
  return (environment.memory.damage ?? null) === null ? (log.recovery.ending ?? null) : null;
}

/**
 * The driver's side of a quarantine: refuses requests, stores and clears the mark on the disk when the core says so
 * (lib/core/recovery), and tells the operator why the node waits.
 */
export class QuarantineGuard {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: QuarantineDeps;
  #reason: string | null;
  #leaving = false;
  #sinceMs: number;
  /** When to try again to store the list of peers. */
  #retryMs = -Infinity;
  /** What the log has last told the operator about the lack of a leader. */
  #told: 'nothing' | 'no leader' | 'doubt' = 'nothing';
  /** What the repair of the log waits for, and what to do about it; null if there is no such repair. */
  obstacle: string | null = null;

  /** `reason` says why the node starts in quarantine; null if it does not. */
  constructor(deps: QuarantineDeps, reason: string | null) {
    const { core, environment, log, options, registry } = deps;
    const ending = endingOf(deps);
    this.#deps = deps;
    this.#reason = reason;
    this.#sinceMs = options.runtime.now();
    this.#registerHolds();
    if (reason === null) return;
    const mayAsk = (environment.memory.damage ?? null) === null && registry.eviction === null;
    core.enterQuarantine({
      nonce: this.#nonce(),
      isDamaged: log.recovery.damage !== null,
      ending,
      lacksOnlyVotes: log.recovery.lacksOnlyVotes === true && mayAsk,
      reachedTerm: log.recovery.reachedTerm,
      config: registry.config,
    });
    options.logger.error(
      { code: 'QUARANTINED', reason },
      `the node is in quarantine until it has fetched ${ending === null ? 'its data from the leader' : 'the missing entries from other nodes'}`,
    );
  }

  #registerHolds(): void {
    const { core, holds, log } = this.#deps;
    const refusal = (): RequestRefusal | null => {
      if (!core.quarantined) return null;
      const { removal } = this.#deps.registry;
      return removal === null ? IN_QUARANTINE : { ...IN_QUARANTINE, code: 'NODE_REMOVED', message: removal };
    };
    holds.register({ name: 'quarantine', readRefusal: refusal, writeRefusal: refusal });
    holds.register({
      name: 'outdated log',
      why: () =>
        "the log is older than the node's other files; the hold ends " +
        'when the correct log is put back or a leader has replaced it',
      // A snapshot of an outdated state would free page files that are needed once an operator has restored the right log.
      stopsSnapshots: () =>
        core.quarantined && log.recovery.isOutdated === true && log.snapshots.commits === 0,
    });
  }

  /** Why the node is in quarantine; null if it is not. */
  get reason(): string | null {
    if (this.#reason === null || this.obstacle === null) return this.#reason;
    return `${this.#reason}. ${this.obstacle}`;
  }

  /** Called when the core has left the quarantine. */
  ended(): void {
    this.#reason = this.obstacle = null;
    this.#told = 'nothing';
  }

  /**
   * Advances the core's recovery, and returns the step that is due. This is no mere query: it may raise the term, so a turn
   * must follow. It is the only caller of `core.recover`, which must be told of all members, also of those that are down.
   */
  advanceRecovery(): RecoveryStep | null {
    const { core, logRepair } = this.#deps;
    return core.recover(logRepair.members);
  }

  turn(nowMs: number): void {
    const { core } = this.#deps;
    if (!core.quarantined) return;
    const step = this.advanceRecovery();
    if (step?.kind === 'mark' && this.#reason === null) void this.#mark(step.index);
    if (this.#reason === null) return;
    if (core.leader !== 0) this.#sinceMs = nowMs;
    else this.#tellLonely(nowMs, step);
    if (step?.kind === 'unmark' && this.#storePeers(nowMs)) void this.#unmark();
  }

  /** Returns whether the peers that were met in quarantine are on the disk, as they must be before the node votes. */
  #storePeers(nowMs: number): boolean {
    const { environment, options } = this.#deps;
    if (nowMs < this.#retryMs) return false;
    try {
      environment.memory.resumeWrites?.();
      return true;
    } catch (error) {
      this.#retryMs = nowMs + LONELY_TIMEOUTS * options.electionTimeoutMs;
      options.logger.error(
        { err: error },
        'the quarantine continues until the file "peers" can be written: check the disk',
      );
      return false;
    }
  }

  /**
   * Begins a quarantine after the leader has noticed a loss. The log is undamaged but shorter than it was, because the
   * files come from an earlier time. Later starts cannot see that in the files, so the mark must be durable before the
   * leader is told to forget the acks that revealed the loss. Until then, the core keeps quiet.
   */
  async #mark(index: number): Promise<void> {
    const { core, failed, log, options } = this.#deps;
    this.#reason = `entry ${index}, which this node has acknowledged, is not in its log: the files are older than that entry`;
    this.#sinceMs = options.runtime.now();
    options.logger.error({ code: 'QUARANTINED', reason: this.#reason }, 'the node is in quarantine');
    try {
      await log.setQuarantine(this.#reason);
    } catch (error) {
      failed(error as Error);
      return;
    }
    core.enterQuarantine({ nonce: this.#nonce() });
  }

  /**
   * Ends the quarantine, first on disk. After a crash before that is durable, the node starts in quarantine once more,
   * and leaves it when its log is complete.
   */
  async #unmark(): Promise<void> {
    const { core, failed, log, options, wake } = this.#deps;
    if (this.#leaving) return;
    this.#leaving = true;
    try {
      await log.setQuarantine(null);
    } catch (error) {
      failed(error as Error);
      return;
    }
    this.#leaving = false;
    core.markCleared();
    if (core.quarantined) return;
    this.ended();
    options.logger.info(
      { index: core.durableIndex },
      'all data has been fetched again: the quarantine is over',
    );
    wake();
  }

  #tellLonely(nowMs: number, step: RecoveryStep | null): void {
    const { options } = this.#deps;
    const news = step?.kind === 'inDoubt' ? 'doubt' : 'no leader';
    if (this.#told === news || this.#told === 'doubt') return;
    if (nowMs - this.#sinceMs < LONELY_TIMEOUTS * options.electionTimeoutMs) return;
    this.#told = news;
    const text =
      step?.kind === 'inDoubt'
        ? `no leader is known, and this node waits for an operator. ${describeDoubt(step.others)}`
        : 'no leader is known, and this node has not been repaired: start the members that are down. ' +
          'If they are permanently lost, or all are running, see "Quorum lost" in docs/recovery.md';
    options.logger.error({ reason: this.reason }, text);
  }

  #nonce(): number {
    return this.#deps.options.runtime.random() + 1;
  }
}
