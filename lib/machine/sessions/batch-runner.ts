import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { frameEndInView, REQUEST_ID_AT } from '../../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { writeNil } from '../../bytes/msgpack-in-place.ts';
import type { Pager } from '../../bytes/paging/pager.ts';
import { mix } from '../../bytes/unordered-checksum.ts';
import type { ApplyMeta, StateMachine } from '../state-machine.ts';
import type { CommandRunner } from './command-runner.ts';
import { Lookahead } from './lookahead.ts';
import type { MachineChanges, StateFailure } from './machine-changes.ts';
import { prefetchFrames } from './prefetch-frames.ts';
import {
  answerRest,
  finishResponse,
  fold,
  type ReplyRun,
  unorderedChecksumOf,
  writeTooLarge,
} from './response-frame.ts';

/**
 * Maximum total size of the answers that one reader gets from one batch. A small command can have a large answer, and a
 * batch may contain a thousand copies of it. Beyond this limit, answers are recorded in the session and in the state,
 * but not sent.
 */
const MAX_RUN_ANSWER_BYTES = 64 << 20;

/** Measures the execution of write frames. It has no influence on their results. */
export interface CommandTimer {
  /** Returns for how many of the batch's first frames `executed` is to be called. */
  beginBatch(): number;
  executed(bytes: Uint8Array, start: number, end: number): void;
  endBatch(frames: number): void;
}

/** Runs the write frames of a batch in order, and writes each answer straight to the buffer of its reader. */
export class BatchRunner {
  /** A running hash of the answers to all commands. It is equal on replicas with equal state. */
  answersHash = 0;
  /** Number of frames that this process has run. */
  frames = 0;
  /** The offset in its batch of the frame that failed to apply; −1 if no frame has failed. */
  failedOffset = -1;
  /** For the replay of `recover`: returns whether to refuse a further frame. Called only for entries with a `refused` list. */
  screen: ((frame: Uint8Array, offset: number) => boolean) | null = null;
  timer: CommandTimer | null = null;
  readonly #machine: StateMachine;
  readonly #runner: CommandRunner;
  readonly #changes: MachineChanges;
  readonly #pager: Pager;
  readonly #failure: StateFailure;
  readonly #lookahead: Lookahead;
  /** Receives the answers for which no client is waiting. The sessions record them too. */
  readonly #unread = new ByteWriter(64 * 1024);

  constructor(
    machine: StateMachine,
    runner: CommandRunner,
    changes: MachineChanges,
    pager: Pager,
    failure: StateFailure,
  ) {
    this.#machine = machine;
    this.#runner = runner;
    this.#changes = changes;
    this.#pager = pager;
    this.#failure = failure;
    this.#lookahead = new Lookahead(machine);
  }

  /** See `ReplicatedState.applyBatch`. `refused` lists the commands of this entry that must not run. */
  run(
    bytes: Uint8Array,
    view: DataView,
    start: number,
    end: number,
    meta: ApplyMeta,
    runs: readonly ReplyRun[],
    refused: readonly LoggedCommand[] | null,
  ): void {
    const pager = this.#pager;
    const runner = this.#runner;
    let nextRun = 0;
    let runEnd = start;
    let reader: ByteWriter | null = null;
    let at = start;
    let hash = this.answersHash | 0;
    const ignoresOrder = this.#changes.effects?.ignoresOrder === true;
    let lookedUpTo = start;
    let fetchedUpTo = start;
    let { reads } = pager;
    let out: ByteWriter = this.#unread;
    let header = 0;
    let answering = -1;
    let frames = 0;
    const { timer } = this;
    const timedFrames = timer?.beginBatch() ?? 0;
    try {
      while (at < end) {
        if (at >= lookedUpTo) lookedUpTo = this.#lookahead.look(bytes, view, at, end);
        if (pager.reads !== reads && at >= fetchedUpTo) {
          reads = pager.reads;
          fetchedUpTo = prefetchFrames(this.#machine, pager, bytes, view, at, end);
        }
        const next = end - at < WRITE_HEADER_BYTES ? at : frameEndInView(view, at);
        if (next - at < WRITE_HEADER_BYTES || next > end) {
          throw this.#failure.record(`entry ${meta.index} is not a sequence of frames`);
        }
        while (at >= runEnd) {
          const run = nextRun < runs.length ? runs[nextRun++]! : undefined;
          runEnd = run === undefined ? end : start + run.end;
          reader = run === undefined ? null : run.out;
        }
        if (reader === null) {
          out = this.#unread;
          out.position = 0;
        } else out = reader;
        header = out.position;
        answering = at;
        out.ensure(FRAME_HEADER_BYTES);
        out.position = header + FRAME_HEADER_BYTES;

        if (refused !== null)
          this.#changes.refuses =
            isListed(refused, at - start) || this.screen?.(bytes.subarray(at, next), at - start) === true;
        let status = runner.run(bytes, view, at, next, out, meta);
        if (pager.needsMaintenance) pager.maintain();
        const body = header + FRAME_HEADER_BYTES;
        hash = ignoresOrder
          ? mix(hash, unorderedChecksumOf(status, out.buffer, body, out.position))
          : fold(hash, status, out.buffer, body, out.position);
        if (reader !== null) {
          if (out.position > MAX_RUN_ANSWER_BYTES) status = withhold(out, header);
          finishResponse(out, header, status, view.getUint32(at + REQUEST_ID_AT, true));
        }
        if (frames < timedFrames) timer!.executed(bytes, at, next);
        at = next;
        frames++;
      }
    } catch (error) {
      // An incomplete answer must not be sent: the remains of earlier answers in the buffer might turn it into one with
      // the opposite meaning.
      if (answering === at) {
        out.position = header;
        answerRest(view, start, at, runs);
        this.failedOffset = at - start;
      }
      throw pager.failure ?? error;
    }
    this.answersHash = hash >>> 0;
    this.frames += frames;
    timer?.endBatch(frames);
  }
}

/**
 * Removes the answer that begins at `header`, and returns the status to send in its place. If the client
 * retries, the batch will probably contain fewer other answers, so the answer will fit. An answer that
 * exceeds the limit alone never fits.
 */
function withhold(out: ByteWriter, header: number): number {
  const answerBytes = out.position - header;
  out.position = header + FRAME_HEADER_BYTES;
  if (answerBytes > MAX_RUN_ANSWER_BYTES) writeTooLarge(out, answerBytes, MAX_RUN_ANSWER_BYTES);
  else writeNil(out);
  return Status.unknown;
}

function isListed(commands: readonly LoggedCommand[], offset: number): boolean {
  return commands.some((command) => command.offset === offset);
}
