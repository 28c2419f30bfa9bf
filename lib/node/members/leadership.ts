import { CordwoodError } from '../../../protocol/errors.ts';
import { isVoter } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId, Term } from '../../core/types.ts';
import { throwIfAborted } from '../../util/runtime.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { ApplyBacklog } from '../loop/apply-backlog.ts';
import { waitUntil } from '../loop/turn-loop.ts';
import { NOTICEABLE_MS, type PeerBacklogs } from '../health/peer-backlogs.ts';

interface LeadershipDeps extends Pick<
  CommonDeps,
  'core' | 'options' | 'loop' | 'liveness' | 'quiescence' | 'connected'
> {
  readonly backlog: Pick<ApplyBacklog, 'usualMsFor'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'estimateOf'>;
}

/** Writes wait during each attempt, so a cluster in which no voter can take over is not held up for long. */
const MAKE_WAY_TRIES = 5;
/** For about this long after its start, a node is several times slower, because V8 has not compiled its code yet. */
const COLD_MS = 30_000;
/** Nodes that have connected within this time of each other are equally cold. */
const SAME_START_MS = 1000;
/** A follower that lacks no more than this, and was heard from about as recently as any other, catches up at once. */
const NEAR_ENTRIES = 128;
const NEAR_BYTES = 1 << 20;
const NEAR_MS = 50;

/** Transfers leadership from this node to another. */
export class Leadership {
  readonly #deps: LeadershipDeps;
  readonly #connectedMs = new Map<NodeId, number>();

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
  }

  /** Called when there is a new connection to `peer`, which may have just started. */
  peerUp(peer: NodeId): void {
    this.#connectedMs.set(peer, this.#deps.loop.now);
  }

  /** Starts a transfer to `target` without waiting for it. Returns the target, or 0 if no transfer is possible. */
  startTransfer(target: NodeId): NodeId {
    const { core, loop } = this.#deps;
    loop.wake();
    return core.transfer(target === 0 ? this.#successor() : target);
  }

  /**
   * Transfers leadership to `target`, or to the fittest voter if `target` is 0. Resolves to the new leader
   * once this node knows it. See `RaftNode.transferLeadershipTo` for the errors.
   */
  async transfer(
    target: NodeId,
    timeoutMs: number = 3 * this.#deps.options.electionTimeoutMs,
    signal?: AbortSignal,
  ): Promise<NodeId> {
    const { core, options, loop, liveness, quiescence, connected } = this.#deps;
    await quiescence.confirmLiveness(signal);
    const limits = { deadlineMs: loop.now + timeoutMs, signal };
    if (target === 0 && !this.#canChoose())
      await waitUntil(
        loop,
        () => this.#canChoose(),
        limits,
        `no other voter responds; node ${options.id} is still the leader`,
      );
    if (core.role !== 'leader') throw new CordwoodError('NOT_LEADER', 'this node is not the leader');
    throwIfAborted(signal);
    if (target === options.id) return target;
    if (target !== 0 && !isVoter(core.config, target))
      throw new CordwoodError('BAD_OPTION', `node ${target} is not a voter`);
    const to = target === 0 ? this.#successor() : target;
    loop.wake();
    const { term } = core;
    // Proposals wait during a transfer, so do not start one to a node that will not answer.
    if (to === 0 || !liveness.isLive(to) || core.transfer(to) === 0) throw unreachable(target);
    const taken = (): boolean => {
      if (!leads(core, term)) {
        if (core.leader !== 0) return true;
        // If the whole cluster is stopping, no other node can be elected.
        if (core.config.voters.some((id) => id !== options.id && connected.has(id))) return false;
        throw unreachable(0);
      }
      if (core.transferring && liveness.isLive(to)) return false;
      const message = `node ${to} did not take over; node ${options.id} is still the leader`;
      if (!core.hasHandedOver) throw new CordwoodError('TIMEOUT', message);
      // The request has been sent, and a node that gets it late still takes over.
      throw new CordwoodError(
        'TIMEOUT',
        `${message}, but a node that received the transfer request may yet take over`,
        {
          outcome: 'unknown',
        },
      );
    };
    try {
      await waitUntil(loop, taken, limits, 'no new leader was elected in time');
    } catch (error) {
      if (!CordwoodError.is(error) || (leads(core, term) && !core.hasHandedOver)) throw error;
      throw new CordwoodError(error.code, error.message, { outcome: 'unknown', cause: error });
    }
    return core.leader;
  }

  /** Transfers leadership if this node leads and another voter takes over within an election timeout. Never fails. */
  async resign(): Promise<void> {
    if (this.#deps.core.role !== 'leader') return;
    try {
      await this.transfer(0, this.#deps.options.electionTimeoutMs);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
    }
  }

  /**
   * Like `resign`, for a node whose successor waits, and so has time for further attempts. The successor asks only once,
   * and any transfer fails if the disk or the process of its target stalls for an election timeout.
   */
  async makeWay(): Promise<void> {
    const { core, loop, options } = this.#deps;
    const { term } = core;
    for (let tries = 0; tries < MAKE_WAY_TRIES && leads(core, term) && !loop.stopped; tries++) {
      await this.resign();
      const deadlineMs = loop.now + options.electionTimeoutMs;
      await waitUntil(loop, () => !leads(core, term), { deadlineMs }, '').catch(() => undefined);
    }
  }

  /** Returns the voter that would serve first as the leader; 0 if no other answers and can vote. */
  #successor(): NodeId {
    const { backlog, core, liveness, options, peerBacklogs } = this.#deps;
    const fit = core.config.voters.filter((id) => id !== options.id && liveness.canVote(id));
    const usual = this.#mostComplete(fit);
    const heardMs = (id: NodeId): number => core.progressOf(id)?.lastActiveMs ?? 0;
    // A voter that lacks entries, or has fallen silent, may not know of its backlog or be able to report it.
    const delayMs = (id: NodeId): number =>
      peerBacklogs.estimateOf(id) +
      backlog.usualMsFor(core.commitIndex - matchOf(core, id)) +
      Math.max(0, heardMs(usual) - heardMs(id));
    const sooner = fit.filter(
      (id) =>
        core.progressOf(id)?.state === 'replicate' &&
        delayMs(id) + NOTICEABLE_MS <= peerBacklogs.estimateOf(usual),
    );
    return sooner.sort((a, b) => delayMs(a) - delayMs(b))[0] ?? usual;
  }

  /** Returns the voter in `fit` that has most of the log. In a rolling restart, one that has been up for longer goes first. */
  #mostComplete(fit: NodeId[]): NodeId {
    const { core, loop } = this.#deps;
    const [first = 0] = fit.sort((a, b) => matchOf(core, b) - matchOf(core, a));
    const sinceMs = (id: NodeId): number => this.#connectedMs.get(id) ?? -Infinity;
    if (loop.now - sinceMs(first) >= COLD_MS) return first;
    const warmer = fit.filter(
      (id) => sinceMs(id) < sinceMs(first) - SAME_START_MS && isNear(core, id, first),
    );
    return warmer.sort((a, b) => sinceMs(a) - sinceMs(b))[0] ?? first;
  }

  /**
   * Whether `#successor` is more than a guess. To a leader that was just elected, a frozen voter looks like the others
   * until one of them has acknowledged an entry. Waiting for that costs nothing, because a transfer needs it anyway.
   */
  #canChoose(): boolean {
    const { core } = this.#deps;
    const id = this.#successor();
    return core.role !== 'leader' || id === 0 || matchOf(core, id) > 0;
  }
}

function matchOf(core: RaftCore, id: NodeId): number {
  return core.progressOf(id)?.match ?? 0;
}

function isNear(core: RaftCore, id: NodeId, first: NodeId): boolean {
  const [own, best] = [core.progressOf(id), core.progressOf(first)];
  if (own?.state !== 'replicate' || best === undefined) return false;
  const lacksLittle = best.match - own.match <= NEAR_ENTRIES && own.inflightBytes <= NEAR_BYTES;
  return lacksLittle && best.lastActiveMs - own.lastActiveMs <= NEAR_MS;
}

function leads(core: RaftCore, term: Term): boolean {
  return core.role === 'leader' && core.term === term;
}

function unreachable(target: NodeId): CordwoodError {
  const message = target === 0 ? 'no other voter can be reached' : `node ${target} cannot be reached`;
  return new CordwoodError('UNREACHABLE', message);
}
