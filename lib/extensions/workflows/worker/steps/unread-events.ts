import { warnOnce } from '../../../../util/warn-once.ts';
import type { Message, StepRecord } from '../../layout.ts';
import type { Branch, Branches } from './branch.ts';
import { hasLost, type Step } from './step.ts';

type Handler<Value, Result> = ((value: Value) => Result | PromiseLike<Result>) | null | undefined;

/** The promise of a wait, which tells when it is read. Unlike with a plain one, `await` calls its `then`. */
class WaitPromise extends Promise<unknown> {
  readonly #read: () => Promise<unknown>;

  constructor(read: () => Promise<unknown>) {
    super(() => undefined);
    this.#read = read;
  }

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<Done = unknown, Failed = never>(
    onDone?: Handler<unknown, Done>,
    onFailed?: Handler<unknown, Failed>,
  ): Promise<Done | Failed> {
    return this.#read().then(onDone, onFailed);
  }
}

interface Wait {
  /** Undefined stands for code outside of all races. */
  readonly readers: Set<Branch | undefined>;
  /** How many races had ended when it was last read, and when it got its result. */
  readAt: number;
  endedAt?: number;
}

/**
 * Finds the events that waits have taken, and that have not reached the code. A wait that was begun before a race still takes
 * its event after it has lost, and `continueAsNew` would delete that with the journal.
 */
export class UnreadEvents {
  readonly #branches: Branches;
  readonly #waits = new Map<Step, Wait>();
  #races = 0;

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Returns the promise that the code gets for a wait. */
  watch(step: Step, result: Promise<unknown>): Promise<unknown> {
    const wait: Wait = { readers: new Set(), readAt: 0 };
    this.#waits.set(step, wait);
    return new WaitPromise(() => {
      const reader = this.#branches.current;
      wait.readers.add(reader);
      wait.readAt = this.#races;
      if (reader === undefined) return result;
      const unlessLost = (): Promise<unknown> =>
        reader.defeat === undefined ? result : new Promise(() => undefined);
      return result.then(unlessLost, unlessLost);
    });
  }

  noteResult(step: Step): void {
    const wait = this.#waits.get(step);
    if (wait !== undefined) wait.endedAt = this.#races;
    else if (step.record!.winner !== undefined) this.#races++;
  }

  /** Returns them in the order in which they were taken. A branch keeps what it had received before it lost. */
  list(): Message[] {
    const unread: StepRecord[] = [];
    for (const [step, { readers, readAt, endedAt }] of this.#waits) {
      if (step.record?.event === undefined || (endedAt !== undefined && hasLost(step))) continue;
      if (endedAt === undefined || [...readers].every((reader) => reader?.defeat !== undefined))
        unread.push(step.record);
      else if (endedAt > readAt && step.branch === undefined) warnOfOutlived(step.name);
    }
    return unread
      .sort((a, b) => a.order! - b.order!)
      .map(({ state, event, value, endedMs }) => ({
        event,
        value,
        sentMs: endedMs!,
        isChecked: state === 'done' || undefined,
        isCarried: true,
      }));
  }
}

/**
 * Only warns, because the awaiting function may have used the event, or may only have returned it to a branch
 * that had lost.
 */
function warnOfOutlived(wait: string): void {
  warnOnce(
    'CORDWOOD_WORKFLOW_EVENT',
    `the workflow wait ${JSON.stringify(wait)} was still pending after a race ended, and ` +
      'delivered its event to a function that had awaited it earlier. continueAsNew does not ' +
      'carry that event over: start the wait inside a branch of the race',
  );
}
