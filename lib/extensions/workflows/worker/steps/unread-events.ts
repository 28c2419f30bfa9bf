import type { Message } from '../../layout.ts';
import type { Branch, Branches } from './branch.ts';
import { hasLost, type Step } from './step.ts';

type Handler<Value, Result> = ((value: Value) => Result | PromiseLike<Result>) | null | undefined;

/** One call of `then` on the promise of a wait, or on a promise that such a call has returned. */
interface Read {
  /** Undefined stands for code outside of all races. */
  readonly reader: Branch | undefined;
  /** How many races had ended. */
  readonly at: number;
  /** False for `catch`, which gets no event. */
  readonly hasCallback: boolean;
  /** The last read whose callback gets the event before this one. */
  readonly earlier: Read | undefined;
  /** Whether it is the `earlier` of another callback, so that it may only have passed the event on. */
  isFollowed: boolean;
}

interface Watcher {
  onRead(origin: Read | undefined, hasCallback: boolean): Read;
  /** The promise has been given to `Promise.race` or `Promise.any`. */
  onPlainRace(): void;
}

interface Wait {
  /** Those with a callback. */
  readonly reads: Read[];
  /** How many races had ended when it got its result. */
  endedAt?: number;
}

/** A promise that tells when it is read, as do those that follow from it. Unlike with a plain one, `await` calls its `then`. */
class WatchedPromise extends Promise<unknown> {
  readonly #result: Promise<unknown>;
  readonly #watcher: Watcher;
  readonly #origin: Read | undefined;

  constructor(result: Promise<unknown>, watcher: Watcher, origin?: Read) {
    super(() => undefined);
    this.#result = result;
    this.#watcher = watcher;
    this.#origin = origin;
  }

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  /**
   * A race reads this from each of its promises. Its later call of `then` looks like that of an `await`, and the workflow's source
   * does not show a race inside a helper, so the caller's frame is the only evidence.
   */
  override get ['constructor'](): typeof WatchedPromise {
    if (#watcher in this && /^ +at Promise\.(?:race|any) \(<anonymous>\)$/m.test(new Error().stack ?? ''))
      this.#watcher.onPlainRace();
    return WatchedPromise;
  }

  override then<Done = unknown, Failed = never>(
    onDone?: Handler<unknown, Done>,
    onFailed?: Handler<unknown, Failed>,
  ): Promise<Done | Failed> {
    const read = this.#watcher.onRead(this.#origin, typeof onDone === 'function');
    const result = this.#result;
    const unlessLost = (): Promise<unknown> => (isLost(read) ? new Promise(() => undefined) : result);
    const source =
      read.earlier === undefined && read.reader !== undefined ? result.then(unlessLost, unlessLost) : result;
    return new WatchedPromise(source.then(onDone, onFailed), this.#watcher, read) as Promise<Done | Failed>;
  }
}

/** The events that a round has taken, and may not have received. */
export interface Unread {
  /** No code has seen these. */
  readonly unseen: readonly Step[];
  /** A callback or an `async` function got these, and may have used them, or only returned them to the loser of a race. */
  readonly doubtful: readonly Step[];
}

/**
 * Finds the events that waits have taken, and that have not provably reached the code. A wait that was begun before a race still
 * takes its event after it has lost, and `continueAsNew` would delete that with the journal.
 */
export class UnreadEvents {
  readonly #branches: Branches;
  #hasPlainRace: boolean;
  readonly #waits = new Map<Step, Wait>();
  /** The races that have ended, in that order. */
  readonly #races: Step[] = [];

  /** @param hasPlainRace the code calls `Promise.race`, so any result may have ended a race */
  constructor(branches: Branches, hasPlainRace: boolean) {
    this.#branches = branches;
    this.#hasPlainRace = hasPlainRace;
  }

  /** Returns the promise that the code gets for a wait. */
  watch(step: Step, result: Promise<unknown>): Promise<unknown> {
    const wait: Wait = { reads: [] };
    this.#waits.set(step, wait);
    return new WatchedPromise(result, {
      onRead: (origin, hasCallback) => {
        const earlier = origin?.hasCallback === true ? origin : origin?.earlier;
        if (earlier !== undefined && hasCallback) earlier.isFollowed = true;
        const reader = this.#branches.current;
        const read = { reader, at: this.#races.length, hasCallback, earlier, isFollowed: false };
        if (hasCallback) wait.reads.push(read);
        return read;
      },
      onPlainRace: () => (this.#hasPlainRace = true),
    });
  }

  noteResult(step: Step): void {
    const wait = this.#waits.get(step);
    if (wait !== undefined) wait.endedAt = this.#races.length;
    if (this.#hasPlainRace || step.record!.winner !== undefined) this.#races.push(step);
  }

  /** A branch keeps what it had received before it lost. */
  find(): Unread {
    // A replay does not see the races inside a loser end, so they never count.
    const counted = [0];
    for (const race of this.#races) counted.push(counted.at(-1)! + Number(!hasLost(race)));
    const [unseen, doubtful]: [Step[], Step[]] = [[], []];
    for (const [step, { reads, endedAt }] of this.#waits) {
      if (step.record?.event === undefined || (endedAt !== undefined && hasLost(step))) continue;
      // A reader that was still waiting when a race ended may have been waiting for a loser.
      const hasReceived = (read: Read): boolean =>
        !read.isFollowed && !isLost(read) && counted[endedAt!]! <= counted[read.at]!;
      if (endedAt === undefined || reads.every((read) => read.earlier !== undefined || isLost(read)))
        unseen.push(step);
      else if (!reads.some(hasReceived)) doubtful.push(step);
    }
    return { unseen, doubtful };
  }

  /** Returns the events for the next round, in the order in which they were taken. */
  list(): Message[] {
    const { unseen, doubtful } = this.find();
    return [...unseen, ...doubtful]
      .map(({ record }) => record!)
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

function isLost({ reader }: Read): boolean {
  return reader?.defeat !== undefined;
}
