import { CordwoodError } from '../../../protocol/errors.ts';
import { isVoter } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId, Term } from '../../core/types.ts';
import { type TurnLoop, waitUntil } from '../loop/turn-loop.ts';
import type { ResolvedOptions } from '../options/options.ts';
import type { Hibernation, Liveness } from '../peers/liveness.ts';

interface LeadershipParts {
  readonly core: RaftCore;
  readonly options: Pick<ResolvedOptions, 'id' | 'electionTimeoutMs'>;
  readonly loop: TurnLoop;
  readonly liveness: Liveness;
  readonly hibernation: Hibernation;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
}

/** Writes wait during each try, so a cluster in which no voter can take over is not held up for long. */
const MAKE_WAY_TRIES = 5;

/** Transfers leadership from this node to another. */
export class Leadership {
  readonly #parts: LeadershipParts;

  constructor(parts: LeadershipParts) {
    this.#parts = parts;
  }

  /** Starts a transfer to `target` without waiting for it. Returns the target, or 0 if no transfer is possible. */
  startTransfer(target: NodeId): NodeId {
    this.#parts.loop.wake();
    return this.#parts.core.transfer(target);
  }

  /**
   * Transfers leadership to `target`, or to the voter with most of the log if `target` is 0. Resolves to the new leader
   * once this node knows it. See `RaftNode.transferLeadershipTo` for the errors.
   */
  async transfer(
    target: NodeId,
    timeoutMs: number = 3 * this.#parts.options.electionTimeoutMs,
    signal?: AbortSignal,
  ): Promise<NodeId> {
    const { core, options, loop, liveness, hibernation, connected } = this.#parts;
    await hibernation.confirmLiveness(signal);
    if (core.role !== 'leader') throw new CordwoodError('NOT_LEADER', 'this node does not lead');
    if (target === options.id) return target;
    if (target !== 0 && !isVoter(core.config, target))
      throw new CordwoodError('BAD_OPTION', `node ${target} is not a voter`);
    // Proposals wait during a transfer, so do not start one to a node that will not answer.
    const candidates = target === 0 ? core.config.voters : [target];
    if (!candidates.some((id) => id !== options.id && liveness.isLive(id))) throw unreachable(target);
    loop.wake();
    const { term } = core;
    const to = core.transfer(target);
    if (to === 0) throw unreachable(target);
    const taken = (): boolean => {
      if (!leads(core, term)) {
        if (core.leader !== 0) return true;
        // If the whole cluster is stopping, no other node can be elected.
        if (core.config.voters.some((id) => id !== options.id && connected.has(id))) return false;
        throw unreachable(0);
      }
      if (core.transferring && liveness.isLive(to)) return false;
      const message = `node ${to} did not take over; node ${options.id} leads on`;
      if (!core.hasHandedOver) throw new CordwoodError('TIMEOUT', message);
      // The request has been sent, and a node that gets it late still takes over.
      throw new CordwoodError('TIMEOUT', `${message}, and a node that was asked may yet take over`, {
        outcome: 'unknown',
      });
    };
    const deadlineMs = loop.now + timeoutMs;
    try {
      await waitUntil(loop, taken, { deadlineMs, signal }, 'no new leader is known in time');
    } catch (error) {
      if (!CordwoodError.is(error) || (leads(core, term) && !core.hasHandedOver)) throw error;
      throw new CordwoodError(error.code, error.message, { outcome: 'unknown', cause: error });
    }
    return core.leader;
  }

  /** Transfers leadership if this node leads and another voter takes over within an election timeout. Never fails. */
  async resign(): Promise<void> {
    if (this.#parts.core.role !== 'leader') return;
    try {
      await this.transfer(0, this.#parts.options.electionTimeoutMs);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
    }
  }

  /**
   * Like `resign`, for a node whose successor waits, and so has time for further tries. The successor asks only once,
   * and a leader that was just elected may choose a voter that has not answered it yet.
   */
  async makeWay(): Promise<void> {
    const { core, loop, options } = this.#parts;
    const { term } = core;
    for (let tries = 0; tries < MAKE_WAY_TRIES && leads(core, term) && !loop.stopped; tries++) {
      await this.resign();
      const deadlineMs = loop.now + options.electionTimeoutMs;
      await waitUntil(loop, () => !leads(core, term), { deadlineMs }, 'this node leads on').catch(
        () => undefined,
      );
    }
  }
}

function leads(core: RaftCore, term: Term): boolean {
  return core.role === 'leader' && core.term === term;
}

function unreachable(target: NodeId): CordwoodError {
  const message = target === 0 ? 'no other voter can be reached' : `node ${target} cannot be reached`;
  return new CordwoodError('UNREACHABLE', message);
}
