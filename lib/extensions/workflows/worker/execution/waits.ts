import type { Entry } from '../../client/run-store.ts';
import { byArrival, type Message } from '../../layout.ts';
import type { Inbox } from './inbox.ts';
import type { Step } from '../steps/step.ts';

/** What a step does when its wait is over. Its record says what it waits for. */
export interface Waiter {
  readonly onDue?: () => void;
  readonly onMessage?: (message: Entry<Message>) => void;
}

/** The steps of one execution that wait for a time, an event or a child. */
export class Waits {
  /** The waiting steps whose records are not stored yet. Most are stored by the command that parks the run. */
  readonly unsaved: Set<Step> = new Set();
  /** After `poll`: the earliest of their times, and whether a message could end one of them. */
  dueMs: number = Infinity;
  wantsMessages = false;
  readonly #inbox: Inbox;
  /** In the order in which they began. */
  readonly #all = new Map<Step, Waiter>();
  /**
   * The steps that a message has ended, and when that was sent, until the code has their results. The code
   * may then begin another wait whose event also came in time, so no later deadline may expire first.
   */
  readonly #unanswered = new Map<Step, number>();
  #isDeferring = false;
  #hasNews = false;

  constructor(inbox: Inbox) {
    this.#inbox = inbox;
  }

  get isEmpty(): boolean {
    return this.#all.size === 0;
  }

  get steps(): Step[] {
    return [...this.#all.keys()];
  }

  add(step: Step, waiter: Waiter): void {
    this.#all.set(step, waiter);
    this.#hasNews = true;
  }

  /** Called when messages have come, or time has passed. */
  noteNews(): void {
    this.#hasNews = true;
  }

  /**
   * Ends the waits that can end, in the order in which that became possible: workers may have been away for both an event
   * and its timeout. Only then does the clock of the sender count. The inbox must have been read after the cluster's clock
   * showed `reachedMs`.
   */
  poll(reachedMs: number): void {
    if (!this.#hasNews) return;
    this.#hasNews = this.#isDeferring = this.wantsMessages = false;
    this.dueMs = Infinity;
    const due: [Step, Waiter][] = [];
    const received: [Step, Waiter, Entry<Message>][] = [];
    for (const [step, waiter] of this.#all) {
      const { events, untilMs = Infinity } = step.record!;
      const isDue = untilMs <= reachedMs;
      const message = events
        ? this.#inbox.takeEvent(events, isDue ? untilMs : Infinity)
        : this.#inbox.takeFor(step.place);
      if (message !== undefined) received.push([step, waiter, message]);
      else if (isDue) due.push([step, waiter]);
      else {
        this.dueMs = Math.min(this.dueMs, untilMs);
        this.wantsMessages ||= waiter.onMessage !== undefined;
      }
    }
    due.sort(([a], [b]) => a.record!.untilMs! - b.record!.untilMs!).reverse();
    /** Returns false if a deadline must wait until the code has received an earlier result. */
    const endDue = (beforeMs: number): boolean => {
      while (due.length > 0 && due.at(-1)![0].record!.untilMs! < beforeMs) {
        const [step, { onDue }] = due.pop()!;
        this.#isDeferring = [...this.#unanswered.values()].some((sentMs) => sentMs <= step.record!.untilMs!);
        if (this.#isDeferring) return false;
        this.remove(step);
        onDue!();
      }
      return true;
    };
    received.sort((a, b) => byArrival(a[2], b[2]));
    for (const [i, [step, { onMessage }, message]] of received.entries()) {
      if (!endDue(message.value.sentMs)) {
        for (const [, , later] of received.slice(i)) this.#inbox.putBack(later);
        return;
      }
      this.remove(step);
      const { events, child } = step.record!;
      if ((events ?? child) !== undefined) this.#unanswered.set(step, message.value.sentMs);
      onMessage!(message);
    }
    endDue(Infinity);
  }

  /** Called when the code gets the result of a step, or no longer needs it. */
  noteResult(step: Step): void {
    if (this.#unanswered.delete(step) && this.#isDeferring) this.#hasNews = true;
  }

  /** Returns whether the step was waiting. */
  remove(step: Step): boolean {
    this.unsaved.delete(step);
    return this.#all.delete(step);
  }
}
