import { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { recordRequest } from '../audit/request-record.ts';
import { type Flow, FlowHold } from '../connections/flow.ts';
import type { Steps } from '../conversions/conversions.ts';
import type { Upload } from '../memory/input-memory.ts';
import type { Reservation } from '../memory/memory-pool.ts';
import type { RawResult, RequestMemory } from '../memory/request-memory.ts';
import { type Command, type CommandCall, isBlockingRead } from './data-commands.ts';
import { conversionSteps, Converted, isCopy, type RespReply, writeReply } from './reply.ts';

/** Reads with larger results run one at a time, so that a pipeline proceeds only as fast as its client reads. */
export const MAX_PIPELINED_RESULT_BYTES: number = 256 << 10;
/** A larger reply is sent from the buffer in which it was converted. */
const MAX_COPIED_REPLY_BYTES = 64 << 10;

/** The replies to one command, or to a run of a fast path; null until they are there. */
export interface Due {
  replies: readonly RespReply[] | null;
  version: 2 | 3;
  /** The number of pops in a run. Unlike pushes, each counts for the queue's `length`, which limits the values that it holds. */
  pops?: number;
  /** The size of the commands, while it counts as under way. */
  inputBytes?: number;
  /** The memory of a large reply, until it has been sent. A postponed read waits for it, and a pop for its turn. */
  reserved?: Reservation | null;
}

/** A command in progress. */
export interface Started extends Due {
  readonly command: Command;
  readonly record: ReturnType<typeof recordRequest>;
  /** Ends its wait. */
  readonly ending: AbortSignal | undefined;
  /** The value of the connection's `#shrinkings` when the command started. */
  readonly shrinkings: number;
  readonly call: CommandCall;
  /** A read is `postponed` until it is the oldest command, and `dropped` if a postponed one has taken its place. */
  state: 'running' | 'postponed' | 'dropped';
  /** When it was sent to the node; null while the connection's values are small, because the clock costs time. */
  sinceMs: number | null;
  /** The memory of a large command, until it has its result. */
  readonly upload: Upload | null;
}

/** The replies that a RESP connection owes. They leave in the order of their commands, whenever each is ready. */
export class ReplyQueue {
  readonly #memory: RequestMemory;
  readonly #flow: Flow;
  readonly #due: Due[] = [];
  readonly #out = new ByteWriter(256);
  #length = 0;

  constructor(memory: RequestMemory, flow: Flow) {
    this.#memory = memory;
    this.#flow = flow;
  }

  get length(): number {
    return this.#length;
  }

  push(due: Due): void {
    this.#due.push(due);
    this.#length += due.pops ?? 1;
  }

  /** Gives the last pops of a run places of their own. */
  split(run: Due, last: readonly Due[]): void {
    run.pops! -= last.length;
    this.#due.splice(this.#due.indexOf(run) + 1, 0, ...last);
  }

  /** Forgets a command and all behind it. */
  cutAt(due: Due): void {
    for (const { reserved, pops = 1 } of this.#due.splice(this.#due.indexOf(due))) {
      reserved?.release();
      this.#length -= pops;
    }
  }

  /** Called when the connection has closed. */
  releaseAll(): void {
    for (const { reserved } of this.#due) reserved?.release();
  }

  /** Shortens the waits for the memory of replies with this method of `MemoryPool`. */
  shortenWaits(method: 'hurry' | 'skipLine'): void {
    for (const { reserved } of this.#due) reserved?.pool[method](reserved);
  }

  /** Converts a result that is too large to be written at once. Returns null if it is a read that must be `postpone`d. */
  convert(started: Started, reply: RespReply, bytes: number): Promise<Converted> | null {
    const raw = { kind: kindOf(started.command), bytes, isCopy: isCopy(reply) };
    const runsAlone = raw.kind === 'read' && bytes > MAX_PIPELINED_RESULT_BYTES;
    if (runsAlone && started.reserved === null && !this.#isNext(started)) return null;
    const steps = (): Steps<Converted> => conversionSteps(reply, bytes, started.version);
    return this.#memory.convert(raw, started, steps, ({ out }) => out.buffer.length);
  }

  /**
   * Drops the result of a read, to read it again when there is memory for it. The commands behind it are reads, too. They are
   * repeated as well, or they would show an older state than it does. Returns how many of them had their replies already.
   */
  postpone(first: Started): number {
    const due = this.#due;
    // A read that first waits for its own client must not stay in the line for memory.
    const keepsPlace = this.#isNext(first);
    let reopened = 0;
    for (let i = due.indexOf(first); i < due.length; i++) {
      const read = due[i]!;
      if (!isStarted(read)) continue;
      if (read.replies !== null) reopened++;
      const reserved = read === first && keepsPlace ? first.reserved! : null;
      if (reserved === null) read.reserved?.release();
      const again: Started = { ...read, replies: null, record: null, state: 'postponed', reserved };
      due[i] = again;
      read.reserved = null;
      read.state = 'dropped';
    }
    return reopened;
  }

  /** Returns the postponed read whose turn has come. It runs again when its reservation, if any, has been granted. */
  resume(): Started | null {
    const read = this.#due[0];
    if (read === undefined || !isStarted(read) || read.state !== 'postponed') return null;
    if (read.reserved === null && this.#flow.has(FlowHold.output)) return null;
    read.state = 'running';
    return read;
  }

  /** Sends the replies that are ready and have none missing before them. Returns whether there were any. */
  send(): boolean {
    const flow = this.#flow;
    const out = this.#out;
    let done = 0;
    for (const { replies, version, reserved, pops = 1 } of this.#due) {
      if (replies === null) break;
      for (const reply of replies) {
        if (reply instanceof Converted && (reserved || reply.out.position > MAX_COPIED_REPLY_BYTES)) {
          reply.writeHead(out);
          if (out.position > 0) flow.send(out);
          flow.send(reply.out, reserved ? [reserved] : undefined);
        } else writeReply(out, reply, version);
      }
      done++;
      this.#length -= pops;
    }
    if (done === 0) return false;
    this.#due.splice(0, done);
    if (out.position > 0) flow.send(out);
    return true;
  }

  /** Sends the last reply of the connection, ahead of any that are missing. */
  sendLast(reply: RespReply, version: 2 | 3): void {
    writeReply(this.#out, reply, version);
    this.#flow.send(this.#out);
  }

  /** Whether all earlier commands have their replies, and the client is reading them. */
  #isNext(started: Started): boolean {
    return !this.#flow.has(FlowHold.output) && this.#due.find(({ replies }) => replies === null) === started;
  }
}

function isStarted(due: Due): due is Started {
  return 'command' in due;
}

function kindOf(command: Command): RawResult['kind'] {
  if (command.source !== undefined) return 'removed';
  // Writes may have joined a read of a service.
  return command.right === 'read' && command.way !== 'service' && !isBlockingRead(command) ? 'read' : 'final';
}
