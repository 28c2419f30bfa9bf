/** The longest time for which an ack waits for company. */
export const ACK_DELAY_MS = 10;

/** Acks wait once about this many takes in a row have found nothing. */
const NEEDED_CREDIT = 8;
/** So one ack in 32 leaves at once, and its take shows whether the others may still wait. */
const DELAY_COST = 1 / 32;
const FOUND_COST = 3;
/**
 * After a job has had to wait for an ack, this many acks leave at once. A push that comes at the wrong moment looks the
 * same, so the cost grows only if it keeps happening, as under `maxTaken`.
 */
const FIRST_HARM_COST = 16;
const HARM_GROWTH = 4;
const MAX_HARM_COST = 1024;

/**
 * Decides whether the ack of a worker with idle slots waits for its next take. At moderate rates, an ack with a take that
 * finds nothing is half of all commits, and nobody waits for them. With a backlog, or if handlers push the next jobs, that
 * take brings work, and any delay would cost throughput.
 */
export class AckDelay {
  #credit = 0;
  #harmCost = FIRST_HARM_COST;
  #lastMs = -Infinity;

  /** Called when a job has succeeded. Returns whether its ack waits. */
  allows(nowMs: number): boolean {
    const isFrequent = nowMs - this.#lastMs <= 2 * ACK_DELAY_MS;
    this.#lastMs = nowMs;
    if (!isFrequent || this.#credit < NEEDED_CREDIT) return false;
    this.#credit -= DELAY_COST;
    this.#harmCost = Math.max(this.#harmCost - 1, FIRST_HARM_COST);
    return true;
  }

  /** Called with the answer to a take that has followed an ack at once. */
  tookAtOnce(hasFound: boolean): void {
    if (!hasFound) this.#credit = Math.min(this.#credit + 1, NEEDED_CREDIT + 1);
    else if (this.#credit > 0) this.#credit = Math.max(this.#credit - FOUND_COST, 0);
  }

  /** Called when a late ack has set a job free: the take behind it has found one for which the leader had called nobody. */
  harmed(): void {
    this.#credit = -this.#harmCost;
    this.#harmCost = Math.min(HARM_GROWTH * this.#harmCost, MAX_HARM_COST);
  }
}
