import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import {
  decodeRoundNotice,
  encodeRoundNotice,
  type RoundNotice,
} from '../../../../protocol/peer/peer-round.ts';
import { canWrite } from '../../../core/quorum.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { Applier } from '../apply/applier.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import { ANY_BUT_READS, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

// All times here are counted in election timeouts.

/** How long a node waits for a leader to begin a round, for the next entry on the way to it, and for word from a peer. */
const SILENCE = 1;
/** How long a node may take to reach a round's entry, and how long it waits for a slower peer's snapshot. */
const PATIENCE = 10;
/** Rounds that fail to align the snapshots are repeated after twice as long each time, up to this. */
const MAX_PAUSE = 256;

type Step = 'applying' | 'writing' | 'ready' | 'out';

export interface SnapshotRoundsDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'holds' | 'log' | 'loop' | 'options' | 'state' | 'transport' | 'wake'
> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly space: Pick<SpaceGuard, 'low'>;
  readonly snapshots: { readonly isRunning: boolean; readonly isHeld: boolean; readonly mayJoin: boolean };
}

/**
 * Lets all members take their snapshots by reference at the same entry. No node can go back before its
 * snapshot. So with snapshots at 10 and 20, a node whose entry 15 needs a bad page gets no help, and never
 * reaches 20 to help the other.
 *
 * The leader begins a round at its last entry. Each node writes a snapshot when it has applied that, and
 * commits it once the others have written theirs. Every wait has a limit: then a node continues alone, and a
 * later round makes up for it.
 */
export class SnapshotRounds {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.snapshotRound],
    handle: (from, _kind, ...frame) => this.handle(from, decodeRoundNotice(...frame)),
  };
  readonly #deps: SnapshotRoundsDeps;
  readonly #heard = new Map<NodeId, RoundNotice & { readonly atMs: number }>();
  #index: Index = 0;
  #step: Step = 'out';
  #isLeaving = false;
  #beganMs = 0;
  /** When this node last dropped out of a round that it had asked for. */
  #missedMs = -Infinity;
  /** The newest snapshot of any peer. */
  #newest: Index = 0;
  /** When this node last came closer to the round's entry. */
  #progress = { applied: 0, atMs: 0 };
  #wantsSinceMs = Infinity;
  #waiting: { readonly sinceMs: number; readonly end: () => void } | null = null;
  #behindSinceMs = Infinity;
  #pause = SILENCE;
  #sent: RoundNotice = { index: 0, phase: 'out', wants: false, stored: 0 };
  #sentMs = 0;

  constructor(deps: SnapshotRoundsDeps) {
    this.#deps = deps;
    deps.holds.register({
      name: 'snapshot round',
      why: () =>
        'the members are taking a snapshot at the same log entry; the hold ends when this node has started its snapshot',
      applyLimit: () => this.limit,
    });
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    return this.#step === 'applying' ? this.#index : Infinity;
  }

  /** Whether this node should take a snapshot because of the others. */
  get isDue(): boolean {
    const isCalled = this.limit === this.#deps.applier.applied;
    return (isCalled || this.#hasLasted(this.#behindSinceMs, this.#pause)) && this.#deps.snapshots.mayJoin;
  }

  get isWanted(): boolean {
    return this.#wantsSinceMs < Infinity;
  }

  /** Whether this node's snapshot is written, and waits for those of others. */
  get isWaiting(): boolean {
    return this.#waiting !== null;
  }

  /** Whether a peer has written its snapshot, and waits for this node's. */
  get isAwaited(): boolean {
    return (
      this.#step === 'writing' &&
      [...this.#heard.values()].some(({ index, phase }) => index === this.#index && phase === 'ready')
    );
  }

  /** Called while a snapshot is due. Returns whether to begin it now, and otherwise asks for a round. */
  admits(isForPeers: boolean): boolean {
    const { applier, log, options } = this.#deps;
    const { applied } = applier;
    if (applied === this.#index || applied === log.snapshots.latest?.meta.index) return true;
    if (isForPeers && applied === this.#newest) return true;
    if (this.#mayAwaitRound()) {
      this.#wantsSinceMs = Math.min(this.#wantsSinceMs, options.runtime.now());
      this.#deps.loop.notice();
      return false;
    }
    // Outside a round, a snapshot meant to align with the peers would be at yet another entry, so it is not
    // taken.
    if (isForPeers) this.#stopAsking();
    return !isForPeers;
  }

  /** Called when no snapshot is due, or none can be taken. */
  withdraw(): void {
    this.#wantsSinceMs = Infinity;
  }

  /** Called when any snapshot is begun. */
  begun(index: Index): void {
    this.#stopAsking();
    if (index === this.#index) this.#go('writing');
  }

  /** Called when the snapshot is written. Resolves when it is time to commit or abandon it. */
  async written(): Promise<void> {
    if (this.#step !== 'writing') return;
    this.#go('ready');
    await new Promise<void>((end) => (this.#waiting = { sinceMs: this.#deps.options.runtime.now(), end }));
  }

  /** Called when the snapshot has been committed or abandoned, or has failed. */
  ended(): void {
    const { log, state, wake } = this.#deps;
    if (this.#step !== 'applying')
      this.#step = log.snapshots.latest?.meta.index === this.#index ? 'ready' : 'out';
    if (state.savesByReference) wake();
  }

  /** Called before the snapshot at shutdown. If the peers lose their quorum with this node, they stop at the same entry. */
  async leave(): Promise<void> {
    const { applier, connected, core, loop, options, state } = this.#deps;
    if (!state.savesByReference || canWrite(core.config, (id) => connected.has(id))) return;
    const index = (this.#index = applier.applied);
    this.#isLeaving = true;
    this.#go('ready');
    const isKnown = (): boolean => this.#peers.every((peer) => this.#heard.get(peer)?.index === index);
    await waitUntil(loop, isKnown, { deadlineMs: loop.now + options.heartbeatMs }, '').catch(() => undefined);
  }

  handle(peer: NodeId, notice: RoundNotice): void {
    const { applier, options, snapshots, wake } = this.#deps;
    const { index, phase } = notice;
    this.#heard.set(peer, { ...notice, atMs: options.runtime.now() });
    // A follower that stays out may say so before the leader's own notice arrives.
    const isNext = index > this.#index && phase !== 'out';
    // The entry of a later round may never be committed.
    const isHere =
      index < this.#index &&
      phase === 'ready' &&
      index === applier.applied &&
      index > notice.stored &&
      !snapshots.isRunning &&
      index > this.#stored();
    if ((isNext || isHere) && !this.#isLeaving) this.#enter(index);
    wake();
  }

  peerUp(peer: NodeId): void {
    if (this.#sent.index + this.#sent.stored > 0) this.#send([peer], this.#sent);
  }

  peerDown(peer: NodeId): void {
    this.#heard.delete(peer);
  }

  get wakesOn(): Causes {
    return this.#stored() < this.#newest ? ANY_BUT_READS : NO_CAUSE;
  }

  nextVisitMs(): number {
    return this.#isActive() || this.#isAsked()
      ? 0
      : this.#behindSinceMs + this.#pause * this.#deps.options.electionTimeoutMs;
  }

  /** Called after a snapshot may have been begun. */
  turn(now: number): void {
    const { core, snapshots, state } = this.#deps;
    if (this.#index === 0 && this.#heard.size === 0 && !state.savesByReference) return;
    if (this.#step === 'applying') this.#approach(now);
    else if (
      core.role === 'leader' &&
      core.lastIndex > this.#index &&
      !snapshots.isRunning &&
      this.#isAsked()
    )
      // No node has a later entry, and the round's notice reaches the peers before any later entry does.
      this.#enter(core.lastIndex);
    if (this.#waiting !== null && !this.#waitsOn(this.#waiting.sinceMs)) this.#endWait();
    this.#compare(now);
    this.#announce(now);
  }

  nextTurnMs(now: number): number {
    const { electionTimeoutMs, heartbeatMs } = this.#deps.options;
    const alignMs = this.#behindSinceMs + this.#pause * electionTimeoutMs;
    return this.#isActive() ? now + heartbeatMs / 2 : Math.max(alignMs, now + heartbeatMs);
  }

  close(): void {
    this.#step = 'out';
    this.#endWait();
  }

  #isActive(): boolean {
    return this.#step === 'applying' || this.#step === 'writing' || this.isWaiting || this.isWanted;
  }

  #isAsked(): boolean {
    // The last round answers a request that was sent before it.
    for (const { index, wants, atMs } of this.#heard.values())
      if (wants && (index >= this.#index || this.#step === 'out') && atMs > this.#beganMs) return true;
    return this.isWanted;
  }

  get #peers(): NodeId[] {
    const { connected, core } = this.#deps;
    return core.config.members.map(({ id }) => id).filter((id) => connected.has(id));
  }

  /** The snapshot index that peers should match, or 0: without page files it does not matter, and a full disk changes it too often. */
  #stored(): Index {
    const { latest } = this.#deps.log.snapshots;
    return latest?.pages === undefined || this.#deps.space.low ? 0 : latest.meta.index;
  }

  #mayAwaitRound(): boolean {
    const { applier, holds, space, state } = this.#deps;
    if (!state.savesByReference || space.low || holds.repair.applyLimit <= applier.applied) return false;
    if (this.#step === 'applying') return true;
    // A node that has just missed a round would only hold up the next.
    if (applier.applied < this.#index || !this.#hasLasted(this.#missedMs, SILENCE)) return false;
    return this.#peers.length > 0 && !this.#hasLasted(this.#wantsSinceMs, SILENCE);
  }

  #enter(index: Index): void {
    this.#endWait();
    this.#index = index;
    this.#beganMs = this.#deps.options.runtime.now();
    this.#progress = { applied: -1, atMs: this.#beganMs };
    this.#go('applying');
  }

  #go(step: Step): void {
    this.#step = step;
    this.#deps.wake();
  }

  #approach(now: number): void {
    const { applier, log, options, snapshots } = this.#deps;
    const { applied } = applier;
    if (applied !== this.#progress.applied) this.#progress = { applied, atMs: now };
    // At the entry, clients wait until it is durable here, and the last snapshot has ended.
    const isOver =
      applied === this.#index
        ? now - this.#progress.atMs >= options.heartbeatMs ||
          snapshots.isHeld ||
          !(snapshots.mayJoin || this.isWanted)
        : applied > this.#index ||
          this.#hasLasted(this.#progress.atMs, SILENCE) ||
          this.#hasLasted(this.#beganMs, PATIENCE);
    if (log.snapshots.latest?.meta.index === this.#index) this.#go('ready');
    else if (isOver) {
      if (this.isWanted) this.#missedMs = now;
      this.#stopAsking();
      this.#go('out');
    }
  }

  #waitsOn(sinceMs: number): boolean {
    const { snapshots, space } = this.#deps;
    if (space.low || snapshots.isHeld || this.#hasLasted(sinceMs, PATIENCE)) return false;
    return this.#peers.some((peer) => {
      const heard = this.#heard.get(peer);
      return heard === undefined || heard.index < this.#index
        ? !this.#hasLasted(this.#beganMs, SILENCE)
        : heard.phase === 'busy' && !this.#hasLasted(heard.atMs, SILENCE);
    });
  }

  #endWait(): void {
    this.#waiting?.end();
    this.#waiting = null;
  }

  #compare(now: number): void {
    const own = this.#stored();
    let [newest, oldest] = [own, own];
    for (const { stored } of this.#heard.values()) {
      newest = Math.max(newest, stored);
      oldest = Math.min(oldest, stored || own);
    }
    this.#newest = newest;
    const { snapshots } = this.#deps;
    const isBehind = own > 0 && own < newest && !snapshots.isRunning && snapshots.mayJoin;
    this.#behindSinceMs = isBehind ? Math.min(this.#behindSinceMs, now) : Infinity;
    if (newest === oldest) this.#pause = SILENCE;
  }

  #stopAsking(): void {
    this.withdraw();
    if (!this.#hasLasted(this.#behindSinceMs, this.#pause)) return;
    this.#pause = Math.min(2 * this.#pause, MAX_PAUSE);
    this.#behindSinceMs = Infinity;
  }

  #announce(now: number): void {
    const [index, stored, sent] = [this.#index, this.#stored(), this.#sent];
    const phase = this.#step === 'applying' || this.#step === 'writing' ? 'busy' : this.#step;
    const wants = this.isWanted && phase !== 'busy';
    const isSame =
      index === sent.index && phase === sent.phase && wants === sent.wants && stored === sent.stored;
    if (isSame && !(this.#isActive() && this.#hasLasted(this.#sentMs, SILENCE / 4))) return;
    this.#sentMs = now;
    this.#send(this.#peers, (this.#sent = { index, phase, wants, stored }));
  }

  #send(peers: readonly NodeId[], notice: RoundNotice): void {
    const { transport } = this.#deps;
    for (const peer of peers) transport.send(peer, Lane.data, [encodeRoundNotice(notice)]);
    transport.flush();
  }

  #hasLasted(sinceMs: number, timeouts: number): boolean {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    return sinceMs < Infinity && runtime.now() - sinceMs >= timeouts * electionTimeoutMs;
  }
}
