import type { PartCalls } from '../../../client/part-calls.ts';
import { AWAITED_MS, type ClosableWorker, Shutdown } from '../../../client/shutdown.ts';
import { systemRuntime } from '../../../util/runtime.ts';

/**
 * Bounds `#running`, because a handler can move its job through another queue object without this one
 * noticing.
 */
const MAX_JOBS = 100_000;

/** Gives a job back. Never rejects. `isUnseen`: BullMQ never received the job. */
type GiveBack = (id: string, token: string, isUnseen: boolean) => Promise<unknown>;

/**
 * The jobs of a BullMQ worker. If its client belongs to the program, it ends with that client or its node as the
 * package's own workers do.
 */
export class ActiveJobs implements ClosableWorker {
  /** Whether the client is closing. The worker gets no more jobs then. */
  isClosing = false;
  readonly #shutdown: Shutdown;
  readonly #giveBack: GiveBack;
  /** By id: the tokens of the jobs whose handlers run. */
  readonly #running = new Map<string, string>();
  /** Takes and reports that are under way. */
  #calls = 0;
  #stoppedMs = Infinity;
  #hasHandler = false;

  constructor(calls: Partial<PartCalls>, giveBack: GiveBack) {
    this.#giveBack = giveBack;
    this.#shutdown = new Shutdown(calls, this);
  }

  /** Whether the worker was stopped so long ago that the nodes of other replicas no longer wait for it. */
  get isLeftBehind(): boolean {
    return systemRuntime.now() - this.#stoppedMs >= AWAITED_MS;
  }

  /** Whether this job was given to a handler that has ended. Of jobs that are taken by hand, nothing is known. */
  isOver(id: string): boolean {
    return this.#hasHandler && !this.#running.has(id);
  }

  /** Notes a job that has come. Returns false if it must not start, and is given back. */
  add(id: string, token: string): boolean {
    if (this.isClosing) this.#release(id, token, true);
    else this.keep(id, token);
    return !this.isClosing;
  }

  /** Notes a job whose handler runs. */
  keep(id: string, token: string): void {
    const running = this.#running;
    this.#hasHandler = true;
    if (running.set(id, token).size > MAX_JOBS) running.delete(running.keys().next().value!);
  }

  /** Notes a take, or with `id` the report that ends a job. */
  beginCall(id?: string): void {
    this.#calls++;
    if (id !== undefined) this.#running.delete(id);
  }

  endCall(): void {
    this.#calls--;
    // The answer may have brought a job, which `add` gets some microtasks later.
    if (this.isClosing) systemRuntime.defer(() => this.#shutdown.noteChange());
  }

  /** BullMQ does not tell its backend whether a worker closes or pauses. Either way, it waits for its jobs. */
  noteStopping(): void {
    this.#stoppedMs = systemRuntime.now();
    this.#shutdown.noteFinishing();
  }

  noteRunning(): void {
    this.#stoppedMs = Infinity;
    this.#shutdown.noteRunning();
  }

  leave(): void {
    this.#running.clear();
    this.#shutdown.noteChange();
    this.#shutdown.leave();
  }

  hasJobs(): boolean {
    return this.#running.size > 0;
  }

  isIdle(): boolean {
    return this.#running.size + this.#calls === 0;
  }

  stopTaking(): void {
    this.isClosing = true;
  }

  giveBack(): void {
    for (const [id, token] of this.#running) this.#release(id, token, false);
  }

  #release(id: string, token: string, isUnseen: boolean): void {
    this.beginCall(id);
    void this.#giveBack(id, token, isUnseen).then(() => this.endCall());
  }
}
