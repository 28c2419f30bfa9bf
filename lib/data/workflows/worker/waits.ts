import type { Entry } from '../client/run-store.ts';
import type { Message } from '../layout.ts';
import type { Inbox } from './inbox.ts';
import type { Step } from './step.ts';

/** What a step does when its wait is over. Its record says what it waits for. */
export interface Waiter {
  readonly onDue?: () => void;
  readonly onMessage?: (message: Entry<Message>) => void;
}

/** The steps of one execution that wait for a time, an event or a child. */
export class Waits {
  /** Those whose records are not stored yet. Most are stored by the command that parks the run. */
  readonly unsaved: Set<Step> = new Set();
  /** After `poll`: the earliest of their times, and whether a message could end one of them. */
  dueMs: number = Infinity;
  wantsMessages = false;
  readonly #inbox: Inbox;
  /** In the order in which they began. */
  readonly #all = new Map<Step, Waiter>();
  #hasNews = false;

  constructor(inbox: Inbox) {
    this.#inbox = inbox;
  }

  get isEmpty(): boolean {
    return this.#all.size === 0;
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
    this.#hasNews = this.wantsMessages = false;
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
    const endDue = (beforeMs: number): void => {
      while (due.length > 0 && due.at(-1)![0].record!.untilMs! < beforeMs) {
        const [step, { onDue }] = due.pop()!;
        this.remove(step);
        onDue!();
      }
    };
    for (const [step, { onMessage }, message] of received.sort((a, b) => a[2].revision - b[2].revision)) {
      endDue(message.value.sentMs);
      this.remove(step);
      onMessage!(message);
    }
    endDue(Infinity);
  }

  /** Returns whether the step was waiting. */
  remove(step: Step): boolean {
    this.unsaved.delete(step);
    return this.#all.delete(step);
  }
}
