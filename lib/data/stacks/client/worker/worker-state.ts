import { setMaxListeners } from 'node:events';
import { LinkedSignal } from '../../../../client/calls/linked-signal.ts';
import type { PartCalls } from '../../../../client/part-calls.ts';
import type { Runtime } from '../../../../util/runtime.ts';
import { ReturnedValues } from './returned-values.ts';
import type { TakenValue } from './taken-value.ts';
import type { WorkSettings } from './work-options.ts';
import { WorkerLease } from './worker-lease.ts';
import { WorkerRequests } from './worker-requests.ts';
import { WorkerRetries } from './worker-retries.ts';

/** What the parts of one `StackWorker` share: its requests, its values, and whether it has stopped. */
export class WorkerState<Value> {
  readonly runtime: Runtime;
  readonly settings: WorkSettings<Value>;
  readonly lease: WorkerLease;
  readonly requests: WorkerRequests;
  readonly retries: WorkerRetries;
  readonly returned: ReturnedValues;
  /** In the order of their takes. */
  readonly open: Set<TakenValue<Value>> = new Set();
  isClosing = false;
  /** What `work` rejects with. */
  failure: { readonly error: unknown } | null = null;
  readonly #stop: LinkedSignal;
  /** Only `StackWorker.run` waits for changes, and for one condition at a time. */
  #onChange: (() => void) | undefined;

  constructor(calls: PartCalls, settings: WorkSettings<Value>) {
    this.runtime = calls.runtime;
    this.settings = settings;
    this.lease = new WorkerLease(calls, settings.names, settings.leaseMs);
    // A take may wait even beyond the lease: on a slow link, the answers to renewals queue behind the answers
    // to takes.
    this.requests = new WorkerRequests(calls, settings.names, () => !this.isStopped);
    this.returned = new ReturnedValues(calls.runtime);
    this.#stop = new LinkedSignal(settings.signal);
    this.retries = new WorkerRetries(calls.runtime, settings.names.stack, this.stopped);
    // Each request that waits to be repeated listens to it.
    setMaxListeners(0, this.stopped);
  }

  /** Aborts when no more values are taken. */
  get stopped(): AbortSignal {
    return this.#stop.signal;
  }

  get isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /** The latest take comes first, so that the value which was on top returns there. */
  running(): TakenValue<Value>[] {
    return [...this.open].filter(({ stage }) => stage === 'running').reverse();
  }

  forget(taken: TakenValue<Value>): void {
    this.open.delete(taken);
    if (this.open.size === 0) this.#onChange?.();
  }

  /** Checks the condition of `until` again. */
  noteChange(): void {
    this.#onChange?.();
  }

  async until(isMet: () => boolean): Promise<void> {
    if (isMet()) return;
    await new Promise<void>((resolve) => {
      this.#onChange = () => {
        if (isMet()) resolve();
      };
    });
    this.#onChange = undefined;
  }

  /** For the errors of requests that a stop makes pointless, or aborts. */
  failUnlessStopped(error: unknown): void {
    if (!this.isStopped) this.fail(this.requests.withRemedy(error));
  }

  fail(error: unknown): void {
    this.failure ??= { error };
    this.stop();
  }

  stop(): void {
    this.#stop.abort();
  }
}
