import { CordwoodError } from '../../../protocol/errors.ts';
import { canWrite, isVoter } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId, Term } from '../../core/types.ts';
import { throwIfAborted } from '../../util/runtime.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';
import { waitUntil } from '../0-base/loop/turn-loop.ts';
import type { Successors } from './successors.ts';

interface LeadershipDeps extends Pick<
  CommonDeps,
  'core' | 'options' | 'loop' | 'liveness' | 'quiescence' | 'connected'
> {
  readonly pipeline: Pick<Pipeline, 'pauses' | 'proposals'>;
  readonly successors: Pick<Successors, 'choose' | 'rank'>;
}

/** Writes wait during each attempt, so a cluster in which no voter can take over is not held up for long. */
const MAKE_WAY_TRIES = 5;

/** Transfers leadership on request. Without a target, it takes the best voter, even if all are poor. */
export class Leadership {
  readonly #deps: LeadershipDeps;

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
  }

  /**
   * Transfers leadership to `target`, or to the fittest voter if `target` is 0. Resolves to the new leader
   * once this node knows it. See `RaftNode.transferLeadershipTo` for the errors. With `settles`, the proposed commands get
   * their responses first.
   */
  async transfer(
    target: NodeId,
    timeoutMs: number = 3 * this.#deps.options.electionTimeoutMs,
    signal?: AbortSignal,
    settles = false,
  ): Promise<NodeId> {
    const { core, options, loop, liveness, quiescence, connected, successors } = this.#deps;
    await quiescence.confirmLiveness(signal);
    const limits = { deadlineMs: loop.now + timeoutMs, signal };
    // The probe only improves the choice, so it must leave time for the transfer.
    const isProbed = (): boolean => successors.choose(loop.now) !== null;
    if (target === 0 && !isProbed())
      await waitUntil(loop, isProbed, { deadlineMs: loop.now + timeoutMs / 4, signal }, '').catch(
        ignoreTimeout,
      );
    if (target === 0 && !this.#canChoose())
      await waitUntil(
        loop,
        () => this.#canChoose(),
        limits,
        `no other voter responds; node ${options.id} is still the leader`,
      );
    if (settles && this.#successor() !== 0 && !this.#isSettled()) await this.settle(timeoutMs / 4);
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
      await this.transfer(0, this.#deps.options.electionTimeoutMs, undefined, true);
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

  /**
   * Proposes nothing until the proposed commands have their responses, or for `timeoutMs`. Otherwise their clients would have
   * to ask the next leader, which may be stopping too.
   */
  async settle(timeoutMs: number): Promise<void> {
    const { loop, pipeline } = this.#deps;
    pipeline.pauses++;
    await waitUntil(loop, () => this.#isSettled(), { deadlineMs: loop.now + timeoutMs }, '').catch(
      () => undefined,
    );
    pipeline.pauses--;
    loop.wake();
  }

  #isSettled(): boolean {
    const { core, liveness, pipeline } = this.#deps;
    if (core.role !== 'leader' || !canWrite(core.config, (id) => liveness.isLive(id))) return true;
    return pipeline.proposals.inFlight === 0 && !pipeline.proposals.hasBacklog;
  }

  /** Returns 0 if no other voter responds and can vote. */
  #successor(): NodeId {
    const { loop, successors } = this.#deps;
    return successors.rank(loop.now)[0] ?? 0;
  }

  /**
   * Whether `#successor` is more than a guess. To a leader that was just elected, a frozen voter looks like the others
   * until one of them has acknowledged an entry. Waiting for that costs nothing, because a transfer needs it anyway.
   */
  #canChoose(): boolean {
    const { core } = this.#deps;
    const id = this.#successor();
    return id === 0 || core.progressOf(id)!.match > 0;
  }
}

function ignoreTimeout(error: unknown): void {
  if (!CordwoodError.is(error) || error.code !== 'TIMEOUT') throw error;
}

function leads(core: RaftCore, term: Term): boolean {
  return core.role === 'leader' && core.term === term;
}

function unreachable(target: NodeId): CordwoodError {
  const message = target === 0 ? 'no other voter can be reached' : `node ${target} cannot be reached`;
  return new CordwoodError('UNREACHABLE', message);
}
