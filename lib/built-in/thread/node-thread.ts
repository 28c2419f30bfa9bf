import { channel } from 'node:diagnostics_channel';
import { MessageChannel, type MessagePort, SHARE_ENV, Worker } from 'node:worker_threads';
import type { Levels } from '../../../protocol/client/client-codec.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { Channel, ChannelEvents } from '../../client/link/channel.ts';
import type { ChannelScope } from '../../client/link/local-channel.ts';
import { threadSource } from '../../log/thread/worker-thread.ts';
import { refusePermissionModel } from '../../util/permission-model.ts';
import { checkWorkingDirectory } from '../../log/working-directory.ts';
import { lendMemoryShare } from '../../node/0-base/process-memory/process-memory.ts';
import type { LeaderInfo } from '../../node/5-leadership/leader-watch.ts';
import { LeaderTasks } from '../../node/5-leadership/leader-tasks.ts';
import { failureOf, type NodeFailure } from '../../node/0-base/node-failure.ts';
import { isolated } from '../../util/listeners.ts';
import type { Logger } from '../../util/logger.ts';
import { shareHeapFlags } from '../../node/0-base/process-memory/memory-limits.ts';
import { Preloads, type ThreadFlags } from '../../util/preloads.ts';
import { withPrivatePort } from '../../util/private-port.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { warnProcess } from '../../util/warn-once.ts';
import type { NodeSide, NodeThreadData, ProgramSide, Views } from './sides.ts';
import { ThreadChannel } from './thread-channel.ts';
import { ThreadLink } from './thread-link.ts';

export interface NodeThreadEvents {
  onLeader(leader: LeaderInfo | null): void;
  onFailure(failure: NodeFailure): void;
}

/** The worker thread of one node, from its start to its end, and what it has last said of the node. */
export class NodeThread {
  readonly link: ThreadLink<NodeSide>;
  /** Resolves when the thread is gone, to the error of the node's `close` if there is one. */
  readonly ended: Promise<Error | undefined>;
  readonly leaderTasks: LeaderTasks = new LeaderTasks(systemRuntime);
  events: NodeThreadEvents | null = null;
  leader: LeaderInfo | null = null;
  levels: Levels | null = null;
  failure: NodeFailure | null = null;
  /** Set when the node has closed; never if its thread has died. */
  last: Views | null = null;
  /** Whether the thread takes no more calls. */
  isOver = false;
  readonly #channels = new Map<number, ChannelEvents>();
  #lastId = 0;
  #isStuck = false;
  /** While true, the thread is replaced if it dies, so its death is not logged. */
  #isOnTrial = false;

  /** @throws CordwoodError `LOG_FAILED` if the package is incomplete */
  static async start(logger: Logger | undefined): Promise<NodeThread> {
    refusePermissionModel();
    checkWorkingDirectory();
    const source = threadSource('node-worker', '../', import.meta.url);
    const preloads = new Preloads(typeof source !== 'string');
    if (preloads.isEmpty) return new NodeThread(source, preloads.flags, preloads, logger);
    return preloads.start(async (flags) => {
      const thread = new NodeThread(source, flags, preloads, logger);
      thread.#isOnTrial = true;
      await thread.link.call('prepare').catch((error: unknown) => {
        throw thread.failure ?? error;
      });
      thread.#isOnTrial = false;
      return thread;
    });
  }

  private constructor(
    source: URL | string,
    flags: ThreadFlags,
    preloads: Preloads,
    logger: Logger | undefined,
  ) {
    const { port1, port2 } = new MessageChannel();
    const bell = new Int32Array(new SharedArrayBuffer(4));
    shareHeapFlags();
    const memory = lendMemoryShare();
    const data: Omit<NodeThreadData, 'port'> = { blocking: { port: port2, bell }, memory: memory.share };
    let worker: Worker;
    let port: MessagePort;
    try {
      ({ worker, port } = withPrivatePort(
        (theirs) =>
          new Worker(source, {
            eval: typeof source === 'string',
            workerData: { ...data, port: theirs },
            transferList: [theirs, port2],
            env: SHARE_ENV,
            ...flags,
            name: 'cordwood-node',
          }),
      ));
    } catch (error) {
      memory.release();
      throw error;
    }
    let closeError: Error | undefined;
    const offered: ProgramSide = {
      onLeader: (leader) => this.#setLeader(leader),
      onLeadingTerm: (term) => this.leaderTasks.follow(term),
      onLevels: (levels) => void (this.levels = levels),
      onFailure: (failure) => this.#fail(failure),
      onEvent: (name, message) => channel(name).publish(message),
      onWarning: warnProcess,
      onChannelEnd: (id, error) => {
        const events = this.#channels.get(id);
        this.#channels.delete(id);
        events?.onClose(error);
      },
      onClosed: (last, error) => {
        this.last = last;
        closeError = error;
        void this.stop();
      },
    };
    this.link = new ThreadLink(port, { port: port1, bell }, offered);
    this.link.onBytes = (id, bytes) => this.#channels.get(id)?.onData(bytes);
    let cause: unknown = new Error('it exited');
    worker.on('error', (error) => (cause = error));
    this.ended = new Promise((resolve) => {
      worker.once('exit', () => {
        memory.release();
        const isStarting = this.events === null;
        if (!this.isOver) this.#die(deathOf(cause, isStarting ? preloads.advice : ''), logger);
        resolve(closeError);
      });
    });
  }

  /** Returns a number for a channel, a server or a backup. */
  nextId(): number {
    return ++this.#lastId;
  }

  openChannel(scope: ChannelScope): Channel {
    return new ThreadChannel(this.link, this.nextId(), scope, this.#channels);
  }

  /** Holds up an exiting process, which would end the thread at once, until the node has passed on what it was sent. */
  flushAtExit(): void {
    if (this.isOver || this.#isStuck) return;
    try {
      this.link.block('flushAtExit');
    } catch {
      // Each worker of the process calls this, and each would wait as long again.
      this.#isStuck = true;
    }
  }

  /** Ends a thread whose node has closed, or could not start. */
  async stop(): Promise<void> {
    if (!this.isOver) {
      this.isOver = true;
      // Node may abort the whole process if it stops a thread that is loading modules, as a new server does.
      this.link.tell('exit');
      const reason = new CordwoodError('SHUTTING_DOWN', 'this node has stopped');
      this.link.end(reason, reason);
    }
    await this.ended;
  }

  #die(failure: NodeFailure, logger: Logger | undefined): void {
    this.isOver = true;
    const message = `the node has stopped: ${failure.message}`;
    this.link.end(
      new CordwoodError('CLOSED', message, { cause: failure }),
      new CordwoodError('CLOSED', message, { cause: failure, outcome: 'unknown' }),
    );
    if (this.#isOnTrial) {
      this.#fail(failure);
      return;
    }
    if (logger === undefined) warnProcess('CORDWOOD_NODE_ERROR', message);
    else isolated(() => logger.error({ err: failure }, failure.message));
    this.leaderTasks.follow(0);
    this.#fail(failure);
    this.#setLeader(null);
  }

  #fail(failure: NodeFailure): void {
    if (this.failure !== null) return;
    this.failure = failure;
    this.events?.onFailure(failure);
  }

  #setLeader(leader: LeaderInfo | null): void {
    this.leader = leader;
    this.events?.onLeader(leader);
  }
}

function deathOf(cause: unknown, advice: string): NodeFailure {
  if ((cause as { code?: unknown } | null)?.code !== 'ERR_WORKER_OUT_OF_MEMORY')
    return failureOf(new Error(`the node's thread has ended: ${messageOf(cause)}${advice}`, { cause }));
  const message =
    "the node's thread has run out of memory: raise --max-old-space-size, and restart the process";
  return new CordwoodError('MEMORY_FULL', message, { cause });
}
