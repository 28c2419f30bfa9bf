import { StartQueue } from '../../../../client/start-queue.ts';
import { pause } from '../../../../util/runtime.ts';
import type { TakenValue } from './taken-value.ts';
import { PAUSE_MS } from './worker-retries.ts';
import type { WorkerSlots } from './worker-slots.ts';
import type { WorkerState } from './worker-state.ts';

/** Decides when the handler of a taken value starts: in its turn, and only while the worker has its lease. */
export class ValueStarts<Value> {
  readonly #state: WorkerState<Value>;
  readonly #slots: WorkerSlots<Value>;
  readonly #handle: (taken: TakenValue<Value>) => void;
  readonly #starts: StartQueue<TakenValue<Value>>;
  /** The values that have arrived without a lease, and wait for `#startLateValues`. */
  readonly #late: TakenValue<Value>[] = [];

  constructor(
    state: WorkerState<Value>,
    slots: WorkerSlots<Value>,
    handle: (taken: TakenValue<Value>) => void,
  ) {
    this.#state = state;
    this.#slots = slots;
    this.#handle = handle;
    this.#starts = new StartQueue(state.runtime, (taken) => this.#start(taken));
  }

  add(taken: TakenValue<Value>): void {
    if (this.#state.settings.concurrency === 1) this.#starts.runOnly(taken);
    else {
      this.#starts.add(taken);
      this.#starts.run();
    }
  }

  #start(taken: TakenValue<Value>): void {
    if (this.#state.isClosing || this.#state.failure !== null) void this.#slots.giveBack(taken);
    else if (this.#state.lease.isHeld) this.#handle(taken);
    else if (this.#late.push(taken) === 1) void this.#startLateValues();
  }

  /**
   * Waits for the lease, and then starts the late values that no other worker has moved back. Moving them
   * back instead would mean downloading them again, and on a slow link they would be just as late.
   */
  async #startLateValues(): Promise<void> {
    const stopped = this.#state.stopped;
    this.#state.retries.warnOfLease('has received a value after its lease, and waits for a new lease');
    const listed = await this.#state.retries
      .untilStopped(async () => {
        while (!this.#state.lease.isHeld && !stopped.aborted)
          await pause(this.#state.runtime, PAUSE_MS, stopped);
        // The listing says nothing about the values that arrive after it has begun.
        return {
          count: this.#late.length,
          names: await this.#state.requests.stacksOf(this.#state.lease, stopped),
        };
      })
      .catch((error: unknown) => this.#state.failUnlessStopped(error));
    const late = this.#late.splice(0);
    if (listed === undefined) {
      for (const taken of late.reverse()) void this.#slots.giveBack(taken);
      return;
    }
    for (const [at, taken] of late.entries())
      if (at >= listed.count || listed.names.has(taken.name)) this.#starts.add(taken);
      else {
        this.#state.forget(taken);
        this.#slots.rest();
      }
    this.#starts.run();
  }
}
