import { existsSync, readdirSync } from 'node:fs';
import { setImmediate } from 'node:timers';
import { fileURLToPath } from 'node:url';
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import path from 'node:path';
import { Piscina } from 'piscina';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { Preloads, type ThreadFlags } from '../../util/preloads.ts';
import { withPrivatePort } from '../../util/private-port.ts';
import { makeRoomForThread, refillReserve } from '../disk/descriptor-reserve.ts';
import { refusePermissionModel } from '../../util/permission-model.ts';
import { checkWorkingDirectory, hasSubstitute } from '../working-directory.ts';
import { pageProgram } from './page-program.ts';
import { portableProgram } from './portable-programs.ts';
import { snapshotProgram } from './snapshot-program.ts';
import { SNAPSHOT_DIRECTORY } from '../directory-layout.ts';

/** The worker files beside this one, without extension. Their default exports receive a task with a port. */
type WorkerName = 'log-worker' | 'snapshot-worker' | 'page-worker';

/** The programs of threads that may start long after the process. */
const PROGRAMS = { 'log-worker': null, 'snapshot-worker': snapshotProgram, 'page-worker': pageProgram };

const RESERVES = { 'snapshot-worker': 'snapshots', 'page-worker': 'pages' } as const;
/**
 * A start takes 40 ms, but more than a second on a host that is overloaded, as it often is when descriptors run out. A
 * thread that is late gets none, and writes then wait until the program closes a file.
 */
const START_MS = 5000;

/**
 * Threads that were started before their task was known. The next `WorkerThread` of that name uses one; until then it
 * does not keep the process alive.
 */
const ahead = new Map<WorkerName, StartedThread>();

/**
 * Whether a snapshot thread can start at any later time: its program is in memory, and if the working directory is
 * removed, the process may change to another.
 */
export function canStartSnapshotsLater(): boolean {
  return snapshotProgram !== null && hasSubstitute();
}

/**
 * A thread that serves a port for as long as it is needed, as one task that does not end. A task for each fsync would
 * cost half the throughput (measured); this way the pool costs nothing after the start.
 */
export class WorkerThread {
  readonly port: MessagePort;
  readonly #thread: StartedThread;
  /** Settles when the task ends; rejects with `LOG_FAILED` if the thread dies. */
  readonly ended: Promise<void>;
  readonly #portClosed: Promise<unknown>;

  /** Throws if no thread can be started: see `checkWorkingDirectory` and `threadSource`. */
  constructor(name: WorkerName, task: object) {
    // A thread whose program is in files needs this thread's event loop to start, so nothing can be handed over to it.
    const mayHandOver = name !== 'log-worker' && PROGRAMS[name] !== null && !ahead.has(name);
    const started = mayHandOver && makeRoomForThread(RESERVES[name]) ? new SharedArrayBuffer(4) : undefined;
    this.#thread = ahead.get(name) ?? newThread(name, started === undefined);
    ahead.delete(name);
    const { port1, port2 } = new MessageChannel();
    this.port = port1;
    this.#portClosed = new Promise((resolve) => {
      port1.once('close', resolve);
    });
    const running = this.#thread.run({ ...task, started }, port2);
    if (started !== undefined) {
      // Block until the new thread has taken the freed descriptors. Otherwise the program that used up all
      // others would take these too.
      Atomics.wait(new Int32Array(started), 0, 0, START_MS);
      refillReserve();
    }
    this.ended = Promise.race([running, this.#thread.died]).catch((error: unknown) => {
      throw deathOf(name, error, this.#thread.preloads);
    });
    // Callers that await `ended` see the failure; if there are none, it must not end the process as an unhandled
    // rejection.
    this.ended.catch(() => {});
  }

  /**
   * Waits for the task to end, which the caller must have requested, and stops the thread. There is no quicker way: Node
   * may abort the whole process if a thread is stopped while it is loading its modules.
   */
  async join(): Promise<void> {
    try {
      await this.ended;
      // The thread has closed its end: this end closes once everything sent before has been delivered.
      await this.#portClosed;
    } catch {
      // The failure is reported where `ended` is awaited.
      this.port.close();
    }
    await this.#thread.destroy();
  }
}

/** Describes the end of the thread itself, which is not the disk's fault. Errors of its task arrive over its port. */
function deathOf(name: WorkerName, error: unknown, { advice }: Preloads): CordwoodError {
  const isFileMissing =
    error instanceof Error && 'code' in error && /^(ERR_)?MODULE_NOT_FOUND$/.test(String(error.code));
  if (isFileMissing) return cannotStart(name, error.message, error, advice);
  const message = messageOf(error) + advice;
  return new CordwoodError('LOG_FAILED', `the thread '${name}' has ended: ${message}`, { cause: error });
}

function cannotStart(name: string, reason: string, cause?: unknown, advice = ''): CordwoodError {
  const message = `the thread '${name}' cannot start: ${reason}. Install cordwood again where the program runs${advice}`;
  return new CordwoodError('LOG_FAILED', message, { cause });
}

/**
 * Returns the URL of a thread's file, which is in `folder` as seen from the module `here`. An app that was bundled or
 * traced has no such file, and gets the thread's program as text.
 */
export function threadSource(
  name: WorkerName | 'node-worker',
  folder: string,
  here: string | undefined,
): URL | string {
  const url = here?.startsWith('file:') === true ? new URL(folder + name + path.extname(here), here) : null;
  if (url !== null && existsSync(fileURLToPath(url))) return url;
  const program = name === 'log-worker' || name === 'node-worker' ? portableProgram(name) : null;
  if (program !== null) return program;
  throw cannotStart(name, `its file ${url === null ? `${name}.js` : fileURLToPath(url)} is missing`);
}

type StartedThread = Omit<TaskThread, 'prepare'> & { readonly preloads: Preloads };

/** @param mayWait whether the task can wait for this thread's event loop, as it must to survive a preload that fails */
function newThread(name: WorkerName, mayWait: boolean): StartedThread {
  refusePermissionModel();
  checkWorkingDirectory();
  const source = PROGRAMS[name] ?? threadSource(name, './', import.meta.url);
  const preloads = new Preloads(typeof source !== 'string');
  if (preloads.isEmpty || !mayWait) return { ...launch(name, source, preloads.flags, false), preloads };
  // The task's port cannot be taken back from a thread that has died, so the thread must first show that it runs.
  const prepared = preloads.start(async (flags, loadsLate) => {
    const thread = launch(name, source, flags, true, loadsLate);
    await Promise.race([thread.prepare(), thread.died]).catch(async (error: unknown) => {
      await thread.destroy();
      throw error;
    });
    return thread;
  });
  const died = prepared.then((thread) => thread.died);
  died.catch(() => {});
  return {
    run: async (task, port) => (await prepared).run(task, port),
    died,
    destroy: async () => (await prepared.catch(() => null))?.destroy(),
    preloads,
  };
}

function launch(
  name: WorkerName,
  source: URL | string,
  flags: ThreadFlags,
  isOnTrial: boolean,
  loadsLate = false,
): TaskThread {
  try {
    // Piscina sends its first message to `parentPort`. If a thread loads late, a preload that listens there takes it.
    const thread =
      typeof source === 'string' || loadsLate
        ? newPlainThread(name, source, flags)
        : newPool(name, source.href, flags, isOnTrial);
    // The task reports the failure, if there ever is a task.
    thread.died.catch(() => {});
    return thread;
  } catch (error) {
    const reason = (error as Error).message;
    if (!/\b(?:EAGAIN|ENOMEM)\b/.test(reason)) throw error;
    const message =
      `the thread '${name}' cannot start: the process has reached a thread or memory ` +
      'limit. Check the limits of its container or service, and ulimit -a';
    throw new CordwoodError('LOG_FAILED', message, { cause: error });
  }
}

/** A pool of one thread. A thread on trial starts with `prepare`, and the pool does not replace it if it fails. */
function newPool(name: WorkerName, filename: string, flags: ThreadFlags, isOnTrial: boolean): TaskThread {
  let threads: Piscina;
  try {
    threads = new Piscina({
      ...flags,
      filename,
      minThreads: isOnTrial ? 0 : 1,
      maxThreads: 1,
      idleTimeout: Infinity,
      atomics: 'disabled',
      recordTiming: false,
    });
  } catch (error) {
    throw cannotStart(name, messageOf(error), error);
  }
  // Piscina would leave a task waiting forever if its thread ended before.
  const died = new Promise<never>((_, reject) => {
    threads.on('error', reject);
    // A thread that exits may leave no error. If there is one, it arrives right after this event.
    threads.on('workerDestroy', () => setImmediate(reject, new Error('it exited')));
  });
  return {
    prepare: () => threads.run(null, { name: 'prepareThread' }) as Promise<void>,
    // Piscina derives the type of this list from the wrong overload of `postMessage`.
    run: (task, port) => threads.run({ ...task, port }, { transferList: [port] as never }) as Promise<void>,
    died,
    destroy: () => threads.destroy(),
  };
}

/** A thread that runs one task with a port. `WorkerThread` gives it the task, perhaps a while after the start. */
interface TaskThread {
  /** Resolves when the thread has called `prepareThread`. */
  prepare(): Promise<void>;
  /** Resolves when the task has ended. */
  run(task: object, port: MessagePort): Promise<void>;
  /** Rejects when the thread ends, even before it has a task. */
  readonly died: Promise<never>;
  /** Ends the thread at once. */
  destroy(): Promise<unknown>;
}

/**
 * A thread without a pool, whose program is a text or a file that calls `takeTask`. The program takes its only task from
 * the port in `workerData`, and answers there when the task has ended.
 */
function newPlainThread(name: WorkerName, source: URL | string, flags: ThreadFlags): TaskThread {
  const isText = typeof source === 'string';
  const options = { ...flags, eval: isText, name: `cordwood-${name}` };
  const { worker, port: control } = withPrivatePort(
    (port) =>
      new Worker(source, {
        ...options,
        workerData: isText ? port : { [options.name]: port },
        transferList: [port],
      }),
  );
  const died = new Promise<never>((_, reject) => {
    worker.on('error', reject);
    worker.on('exit', () => reject(new Error('it exited')));
  });
  // Without a task, the thread does not keep the process alive.
  worker.unref();
  const ask = (request: unknown, ...ports: MessagePort[]): Promise<void> =>
    new Promise((resolve, reject) => {
      worker.ref();
      control.once('message', (answer?: { error: Error } | null) =>
        answer ? reject(answer.error) : resolve(),
      );
      control.postMessage(request, ports);
    });
  return {
    prepare: () => ask('prepare').then(() => worker.unref()),
    run: (task, port) => ask({ ...task, port }, port),
    died,
    destroy: () => worker.terminate(),
  };
}

function startAhead(name: WorkerName): void {
  if (!ahead.has(name)) ahead.set(name, newThread(name, true));
}

/**
 * Starts the threads that a log at `directory` will need. A thread takes a tenth of a second to start, and for most of
 * that time the caller can load and do other things. If something is wrong with the directory, opening it will report
 * that.
 *
 * @example
 * startThreads('data/1');
 * const { runNode } = await import('./run-node.ts');
 */
export function startThreads(directory: string): void {
  startAhead('log-worker');
  try {
    // Without a snapshot, the snapshot thread is not needed for a while.
    if (readdirSync(path.join(directory, SNAPSHOT_DIRECTORY)).length > 0) startAhead('snapshot-worker');
  } catch {
    // The directory does not exist yet.
  }
}
