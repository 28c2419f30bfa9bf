import { nextTick } from 'node:process';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import { isLargeReply } from '../../operations/pipeline-way.ts';
import { type OutcomeListener, startRepeatedly } from '../../operations/run-operation.ts';
import type { Connection } from '../connections/connection.ts';
import type { ServerState } from '../connections/server-state.ts';
import { type FastPath, isSimplePop, type OperationCommand } from './data-commands.ts';
import { errorLine, replyWeightOf, type RespReply } from './reply.ts';
import type { Due, ReplyQueue, Started } from './reply-queue.ts';
import type { RespParser } from './resp-parser.ts';

/** What runs need of their connection. */
export interface RunHost {
  readonly server: Pick<ServerState, 'limits' | 'memory'>;
  readonly intake: Pick<Connection['intake'], 'admit'>;
  readonly queue: Pick<ReplyQueue, 'push' | 'split'>;
  /** Ends a single command. */
  readonly listener: OutcomeListener<Started, unknown>;
  client(): Client;
  /** The RESP version of the next reply. */
  version(): 2 | 3;
  /** Keeps the place of the replies to `count` writes. */
  expect(due: Due, count: number): void;
  fill(due: Due, replies: readonly RespReply[]): void;
}

/**
 * The fast paths of a RESP connection, for runs of pushes and of equal pops. Each command of a run is still a command of its own in
 * the log, and has its own reply.
 */
export class CommandRuns {
  /** The size of the pushes that have been collected, but not sent yet. */
  pushBytes = 0;
  readonly #host: RunHost;
  readonly #parser: RespParser;
  readonly #pushes: FastPath | undefined;

  constructor(parser: RespParser, pushes: FastPath | undefined, host: RunHost) {
    this.#host = host;
    this.#parser = parser;
    this.#pushes = pushes;
  }

  /** Collects the parser's command, if it is a simple push. */
  addPush(): boolean {
    if (this.#pushes?.add() !== true) return false;
    this.pushBytes += this.#parser.bytes;
    return true;
  }

  /** Sends the collected pushes, which must be before any other command starts or the parser gets more bytes. */
  sendPushes(): void {
    const pushes = this.#pushes;
    if (pushes === undefined || pushes.length === 0) return;
    const host = this.#host;
    const count = pushes.length;
    const inputBytes = this.pushBytes;
    this.pushBytes = 0;
    const refusal = host.intake.admit('write', count);
    if (refusal === null) {
      const due: Due = { replies: null, version: host.version(), inputBytes };
      host.expect(due, count);
      pushes.send(host.client(), host.server.limits.commandTimeoutMs, (replies) => host.fill(due, replies));
    } else {
      pushes.clear();
      host.queue.push({
        replies: new Array<RespReply>(count).fill(errorLine(refusal)),
        version: host.version(),
      });
    }
  }

  /**
   * Starts the parser's command, which has its place already, with up to `maxCopies` copies that follow it. Returns false and
   * starts nothing if it is no simple pop, needs an audit record, or is not repeated.
   */
  startPops(first: Started, maxCopies: number): boolean {
    const { command, call, record, upload } = first;
    if ((record ?? upload) !== null || !isSimplePop(command)) return false;
    const copies = this.#parser.skipRepeats(maxCopies);
    if (copies === 0) return false;
    const host = this.#host;
    // This only counts the copies: the first pop was admitted just now.
    host.intake.admit('write', copies);
    const run = new PopRun(host, first, command, copies);
    host.expect(run, copies);
    startRepeatedly(host.client(), command.request, call, run, 1 + copies);
    return true;
  }
}

/**
 * The copies of a pop. They share one place among the replies, as long as their results are short strings or nil, and arrive
 * together and in order. Otherwise the remaining copies become single commands: each may then need a conversion, and no value
 * waits for those behind it, which a narrow link or an election may delay. The first pop has index 0, and is always single.
 */
class PopRun implements Due, OutcomeListener<number> {
  replies: readonly RespReply[] | null = null;
  readonly version: 2 | 3;
  pops: number;
  inputBytes: number;
  readonly #host: RunHost;
  readonly #first: Started;
  readonly #command: OperationCommand;
  readonly #gathered: RespReply[] = [];
  /** The index of the pop whose result comes next. */
  #next = 0;
  /** After the split, the copies that were not gathered. */
  #singles: Started[] | null = null;

  constructor(host: RunHost, first: Started, command: OperationCommand, copies: number) {
    this.#host = host;
    this.#first = first;
    this.#command = command;
    this.version = first.version;
    this.pops = copies;
    this.inputBytes = copies * first.inputBytes!;
  }

  onResult(index: number, result: Result | null): void {
    const reply = this.#command.replyTo(result);
    const isPlain = index === this.#next && replyWeightOf(reply) === 0 && !isLargeReply(reply);
    if (!isPlain || this.#singles !== null) {
      this.#host.listener.onResult(this.#singleAt(index), result);
      return;
    }
    this.#next++;
    if (index === 0) {
      this.#host.listener.onResult(this.#first, result);
      nextTick(() => this.replies ?? this.#split());
      return;
    }
    this.#host.server.memory.pops.note(this.#command.source!, 0);
    if (this.#gathered.push(reply) === this.pops) this.#host.fill(this, this.#gathered);
  }

  onError(index: number, error: unknown): void {
    this.#host.listener.onError(this.#singleAt(index), error);
  }

  #singleAt(index: number): Started {
    const singles = this.#singles ?? this.#split();
    return index === 0 ? this.#first : singles[index - 1 - this.#gathered.length]!;
  }

  #split(): Started[] {
    const inputBytes = this.inputBytes / this.pops;
    const length = this.pops - this.#gathered.length;
    const singles = Array.from({ length }, () => ({
      ...this.#first,
      replies: null,
      reserved: null,
      inputBytes,
    }));
    this.inputBytes -= length * inputBytes;
    this.#host.queue.split(this, singles);
    this.#host.fill(this, this.#gathered);
    return (this.#singles = singles);
  }
}
