import type { QueueHealth, QueueReport } from '../../protocol/client/work-list.ts';
import { byUrgency, hasBacklog, troublesOf } from './troubles.ts';

/** What was found in one namespace. */
export interface NamespaceWork {
  /** When the check began, by the cluster's clock. */
  readonly timeMs: number;
  /** The most urgent first. */
  readonly queues: readonly QueueHealth[];
  /** Number of all its queues, and of those with a backlog that are not among `queues`. */
  readonly count: number;
  readonly omittedBacklogs: number;
  /** Whether `queues` lacks some. */
  readonly partial: boolean;
}

/** One pass over all queues of a namespace, in steps. If there are too many, it keeps those with trouble or a backlog. */
export class NamespaceCheck {
  readonly #reports: Iterator<QueueReport>;
  readonly #timeMs: number;
  readonly #maxKept: number;
  #kept: QueueHealth[] = [];
  #count = 0;
  #backlogs = 0;

  constructor(reports: Iterator<QueueReport>, timeMs: number, maxKept: number) {
    this.#reports = reports;
    this.#timeMs = timeMs;
    this.#maxKept = maxKept;
  }

  /** Checks up to `most` further queues. Returns how many it has found: fewer at the end. */
  step(most: number): number {
    for (let found = 0; found < most; found++) {
      const next = this.#reports.next();
      if (next.done === true) return found;
      const { hasIdleWorker: _, ...queue } = next.value;
      this.#count++;
      if (hasBacklog(queue)) this.#backlogs++;
      if (this.#kept.push({ ...queue, troubles: troublesOf(queue, this.#timeMs) }) >= 1.5 * this.#maxKept)
        this.#trim();
    }
    return most;
  }

  /** @param isComplete false if the pass was given up */
  result(isComplete: boolean): NamespaceWork {
    this.#trim();
    const queues = this.#kept.sort(byUrgency);
    return {
      timeMs: this.#timeMs,
      queues,
      count: this.#count,
      omittedBacklogs: this.#backlogs - queues.filter(hasBacklog).length,
      partial: !isComplete || queues.length < this.#count,
    };
  }

  #trim(): void {
    if (this.#kept.length <= this.#maxKept) return;
    const needOf = (queue: QueueHealth): number =>
      Number(queue.troubles.length > 0) + 2 * Number(hasBacklog(queue));
    this.#kept = this.#kept.sort((a, b) => needOf(b) - needOf(a) || byUrgency(a, b)).slice(0, this.#maxKept);
  }
}
