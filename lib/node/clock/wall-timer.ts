import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { WallClocks } from './wall-clocks.ts';

/** Longest wait between two looks at the clocks, because they may be set, or the machine may sleep, meanwhile. */
const LONGEST_MS = 5_000;
/** Pause after commands were refused, for example because the disk is full. */
const REFUSED_MS = 1_000;
/** Offset of the status in a response frame. */
const STATUS_AT = 5;

/** Receives the answers to commands. */
interface Answers {
  readonly out: ByteWriter;
  flush(): void;
}

export interface WallTimerParts {
  readonly core: Pick<RaftCore, 'role' | 'term' | 'termCommitted'>;
  readonly machine: Pick<StateMachine, 'calendar'>;
  readonly wallClocks: WallClocks;
  readonly admission: { submit(frames: Uint8Array, start: number, end: number, answers: Answers): void };
}

/**
 * Sends the commands of the machine's `Calendar` when their time has come. Only the leader does this, and it waits for
 * the answers before it asks the calendar again.
 */
export class WallTimer {
  /** When the calendar needs the next turn, on the node's own clock. */
  nextTurnMs: number = Infinity;
  readonly #parts: WallTimerParts;
  /** The term in which commands are in flight; 0: none are. */
  #sentTerm = 0;
  #pausedUntilMs = 0;

  constructor(parts: WallTimerParts) {
    this.#parts = parts;
  }

  /** Called in each turn, after entries were applied. */
  turn(now: number): void {
    const { core, machine, wallClocks } = this.#parts;
    const { calendar } = machine;
    this.nextTurnMs = Infinity;
    if (core.role !== 'leader' || calendar === undefined || calendar.isEmpty || !core.termCommitted) return;
    if (now >= this.#pausedUntilMs && this.#sentTerm !== core.term) {
      const wallMs = wallClocks.read();
      const commands = calendar.commandsAt(wallMs);
      if (commands.length > 0) this.#send(commands, now);
      else this.nextTurnMs = now + Math.max(1, calendar.nextMs - wallMs);
    }
    // The answers come in a turn, and the commands that follow them must not wait for the next heartbeat.
    const isAwaited = this.#sentTerm === core.term;
    if (now < this.#pausedUntilMs || isAwaited) this.nextTurnMs = Math.max(this.#pausedUntilMs, now + 50);
    this.nextTurnMs = Math.min(this.nextTurnMs, now + LONGEST_MS);
  }

  #send(commands: readonly Uint8Array[], now: number): void {
    const { admission, core } = this.#parts;
    const frames = new ByteWriter(1024);
    for (const command of commands) encodeCommand(frames, 0, 0, 0, 0, command);
    const { term } = core;
    const out = new ByteWriter(1024);
    this.#sentTerm = term;
    const run = frames.take();
    admission.submit(run, 0, run.length, {
      out,
      flush: () => {
        if (out.buffer[STATUS_AT] !== Status.ok) this.#pausedUntilMs = now + REFUSED_MS;
        if (this.#sentTerm === term) this.#sentTerm = 0;
      },
    });
  }
}
