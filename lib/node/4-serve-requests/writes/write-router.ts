import { Status } from '../../../../protocol/constants.ts';
import { canElect } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Submit } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { STOPPING } from '../../0-base/loop/turn-loop.ts';
import { type BaselineGate, NOT_RAISED } from '../members/baseline-gate.ts';
import type { MissingCopiesDeps } from '../shortage/missing-copies.ts';
import type { Forwarder } from '../forwarding/forwarder.ts';
import { HeldWrites } from './held-writes.ts';
import { refuseWrites, type RefusingDeps } from './refuse-writes.ts';
import type { Stage } from './stage.ts';
import { toleratesRefusal } from './tolerates-refusal.ts';

const NO_LEADER = 'no leader is known';

/** How many election timeouts writes wait for a leader, if one can be elected. */
const LEADER_WAIT_TIMEOUTS = 2;

export interface WriteRouterDeps
  extends
    RefusingDeps,
    Pick<MissingCopiesDeps, 'reports'>,
    Pick<CommonDeps, 'core' | 'holds' | 'loop' | 'quiescence' | 'options' | 'connected'> {
  readonly baseline: Pick<BaselineGate, 'isClosed' | 'obstacle'>;
  readonly forwarder: Forwarder;
}

/** Passes writes on if this node leads. Otherwise it forwards them to the leader, holds them until there is one, or refuses them. */
export class WriteRouter implements Stage {
  readonly #deps: WriteRouterDeps;
  readonly #next: Stage;
  /**
   * Holds writes that arrive while there is no leader. An election usually takes no longer than a client would wait
   * before its next attempt. If the writes were refused, a thousand clients would send them again a hundred times a second,
   * just when the nodes have the least time. Writes also wait here while the `BaselineGate` is closed.
   */
  readonly #held = new HeldWrites();

  constructor(deps: WriteRouterDeps, next: Stage) {
    this.#deps = deps;
    this.#next = next;
  }

  get heldBytes(): number {
    return this.#held.bytes;
  }

  /** Whether writes are held that need not wait any longer. */
  get mayRelease(): boolean {
    return this.#held.bytes > 0 && !this.#mustHold;
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { baseline, core, holds, loop, forwarder, quiescence, replies, reports } = this.#deps;
    const refusal = holds.writeRefusal;
    if (loop.stopped) {
      replies.refuseRun(bytes, start, end, sink, Status.shuttingDown, STOPPING);
      // No turn follows that would flush the refusal.
      replies.flush();
    } else if (refusal !== null) refuseWrites(this.#deps, bytes, start, end, sink, refusal);
    else if (baseline.isClosed && core.leader !== 0) {
      if (sink.forwarded === true) refuseWrites(this.#deps, bytes, start, end, sink, NOT_RAISED);
      else this.#held.add(bytes, start, end, sink, loop.now);
    } else if (core.role === 'leader') this.#next.submit(bytes, start, end, sink);
    // A stopping leader might exit before it answers, which would leave the outcome unknown. The client is
    // told of its successor.
    else if (reports.of(core.leader)?.stopping === true && toleratesRefusal(this.#deps.state, bytes, start))
      replies.refuseRun(bytes, start, end, sink, Status.noLeader, 'the leader is stopping');
    else if (core.leader !== 0) {
      quiescence.end();
      forwarder.forward(core.leader, bytes, start, end, sink, loop.now);
    } else if (sink.forwarded !== true && this.#canElect(bytes, start))
      this.#held.add(bytes, start, end, sink, loop.now);
    else replies.refuseRun(bytes, start, end, sink, Status.noLeader, NO_LEADER);
  }

  /** Passes all held writes to `submit`. */
  release(submit: Submit): void {
    this.#held.drain(Infinity, submit);
  }

  /** Refuses writes that have waited too long for a leader, or for the baseline. */
  expire(now: number): void {
    const { baseline, core, options, replies } = this.#deps;
    const { status, message } =
      core.leader !== 0 && baseline.isClosed ? NOT_RAISED : { status: Status.noLeader, message: NO_LEADER };
    const refuse: Submit = (...run) => replies.refuseRun(...run, status, message);
    this.#held.drain(now - LEADER_WAIT_TIMEOUTS * options.electionTimeoutMs, refuse);
    this.#held.assertCounted();
  }

  get #mustHold(): boolean {
    const { baseline, core } = this.#deps;
    return core.leader === 0 || (baseline.isClosed && baseline.obstacle === null);
  }

  /** Whether a leader can be elected that would accept the write frame at `at`. */
  #canElect(bytes: Uint8Array, at: number): boolean {
    const { core, connected, options, reports } = this.#deps;
    const isLeaving = (id: NodeId): boolean =>
      reports.of(id)?.stopping === true && toleratesRefusal(this.#deps.state, bytes, at);
    const isReached = (id: NodeId): boolean => id === options.id || (connected.has(id) && !isLeaving(id));
    return core.config.voters.length > 0 && canElect(core.config, isReached);
  }
}
