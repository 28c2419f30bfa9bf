import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand, frameFlags } from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { Status } from '../../../protocol/constants.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { WallClocks } from '../1-sensors/clock/wall-clocks.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../1-sensors/disk-space/space-guard.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';
import type { Admission } from '../4-serve-requests/writes/admission.ts';
import { calendarOf } from '../../machine/faults/guarded-calendar.ts';
import type { Calendar } from '../../machine/state-machine.ts';
import { ANY_CAUSE, Cause, type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

export interface MachineTimerDeps extends Pick<
  CommonDeps,
  'core' | 'state' | 'clock' | 'quiescence' | 'electionTimeoutMs'
> {
  readonly pipeline: Pipeline;
  readonly space: SpaceGuard;
}

/**
 * Longest wait between two checks of the clocks, because they may be set, and timers stand still while the host sleeps.
 */
const LONGEST_MS = 5_000;

/**
 * Adds entries to the log when the machine is due to be called and no client sends anything. Only the leader does this,
 * and only if no other entry is in flight, because every entry calls a machine that is due.
 */
export class MachineTimer {
  readonly #deps: MachineTimerDeps;
  /** Index of the last entry proposed here. */
  #proposed = 0;
  /** The due time for which this follower has checked on the leader. */
  #missedMs = 0;

  constructor(deps: MachineTimerDeps) {
    this.#deps = deps;
  }

  /** The cluster's clock can jump, and a machine that is due waits for whatever keeps its entry from being proposed. */
  get wakesOn(): Causes {
    return this.#deps.state.dueMs === null ? Cause.state : ANY_CAUSE;
  }

  /** Called before new entries leave: proposes one if the machine is due. */
  turn(): void {
    const { quiescence, pipeline } = this.#deps;
    const { dueMs } = this.#deps.state;
    if (dueMs === null) return;
    const lateMs = this.#deps.clock.read() - dueMs;
    if (lateMs >= 0 && this.#mayPropose()) this.#proposed = pipeline.proposeEmpty();
    else if (this.#isMissed(dueMs, lateMs)) {
      // The leader may have died during its pause. An idle cluster would notice that only seconds later.
      this.#missedMs = dueMs;
      quiescence.end();
    }
  }

  /** Returns when the machine needs the next turn, on the node's own clock. */
  nextTurnMs(now: number): number {
    const { clock, core, electionTimeoutMs, state } = this.#deps;
    const { dueMs } = state;
    if (dueMs === null) return Infinity;
    const waitMs = dueMs - clock.read();
    if (waitMs > 0) return now + Math.min(waitMs, LONGEST_MS);
    if (core.role !== 'leader')
      return this.#missedMs === dueMs ? Infinity : now + Math.max(0, waitMs + electionTimeoutMs);
    return this.#mayPropose() ? now : Infinity;
  }

  /** If this is false on a leader, a turn follows anyway when that changes. */
  #mayPropose(): boolean {
    const { core, pipeline, space, state } = this.#deps;
    if (core.role !== 'leader' || !core.termCommitted || core.transferring) return false;
    // Entries that are in flight call the machine, too.
    if (this.#proposed > state.appliedIndex || pipeline.proposals.inFlight > 0) return false;
    if (pipeline.batcher.queuedBytes > 0) return false;
    // While the disks refuse all commands, clients could not renew what would expire here. As long as they accept commands
    // that add no data, renewals pass, and without this a cache would serve its values for ever.
    return space.refusal === null || (space.hasReserve && state.machine.makesRoom !== undefined);
  }

  #isMissed(dueMs: number, lateMs: number): boolean {
    const { core, electionTimeoutMs } = this.#deps;
    return core.role !== 'leader' && lateMs >= electionTimeoutMs && this.#missedMs !== dueMs;
  }
}

/** Pause after commands were refused, for example because the disk is full. */
const REFUSED_MS = 1_000;

interface WallTimerDeps extends Pick<CommonDeps, 'core' | 'machine' | 'clock' | 'state'> {
  readonly wallClocks: WallClocks;
  readonly admission: Pick<Admission, 'submit'>;
}

/**
 * Sends the commands of the machine's `Calendar` when their time has come. Only the leader does this, and it waits for
 * the answers before it asks the calendar again.
 */
export class WallTimer {
  readonly #deps: WallTimerDeps;
  #dueMs = Infinity;
  /** The term in which commands are in flight; 0: none are. */
  #sentTerm = 0;
  #pausedUntilMs = 0;
  #calendar: Calendar | undefined;

  constructor(deps: WallTimerDeps) {
    this.#deps = deps;
  }

  /** When the calendar needs the next turn, on the node's own clock. */
  nextTurnMs(): number {
    return this.#dueMs;
  }

  get wakesOn(): Causes {
    return this.#deps.core.role === 'leader' ? Cause.state : NO_CAUSE;
  }

  /** Called after entries were applied. */
  turn(now: number): void {
    const { pager } = this.#deps.state;
    this.#dueMs = Infinity;
    try {
      if (pager.lost === null) this.#ask(now);
    } catch (error) {
      if (!(error instanceof UnreadablePage)) throw error;
      this.#dueMs = now + REFUSED_MS;
    }
  }

  #ask(now: number): void {
    const { core, machine, wallClocks } = this.#deps;
    if (core.role !== 'leader') return;
    const calendar = (this.#calendar ??= calendarOf(machine));
    if (calendar === undefined || calendar.isEmpty || !core.termCommitted) return;
    if (now >= this.#pausedUntilMs && this.#sentTerm !== core.term) {
      const wallMs = wallClocks.read();
      const commands = calendar.commandsAt(wallMs, this.#deps.clock.read());
      if (commands.length > 0) this.#send(commands, now);
      else this.#dueMs = now + Math.max(1, calendar.nextMs - wallMs);
    }
    // The answers come in a turn, and the commands that follow them must not wait for the next heartbeat.
    const isAwaited = this.#sentTerm === core.term;
    if (now < this.#pausedUntilMs || isAwaited) this.#dueMs = Math.max(this.#pausedUntilMs, now + 50);
    this.#dueMs = Math.min(this.#dueMs, now + LONGEST_MS);
  }

  #send(commands: readonly Uint8Array[], now: number): void {
    const { admission, core } = this.#deps;
    const frames = new ByteWriter(1024);
    for (const command of commands) encodeCommand(frames, 0, 0, 0, 0, command);
    const { term } = core;
    const out = new ByteWriter(1024);
    this.#sentTerm = term;
    const run = frames.take();
    admission.submit(run, 0, run.length, {
      out,
      flush: () => {
        // The commands may be spread over several entries.
        let answers = 0;
        for (let at = 0; at < out.position; at = frameEnd(out.buffer, at)) answers++;
        if (answers < commands.length) return;
        if (frameFlags(out.buffer, 0) !== Status.ok) this.#pausedUntilMs = now + REFUSED_MS;
        if (this.#sentTerm === term) this.#sentTerm = 0;
      },
    });
  }
}
