import type { Socket } from 'node:net';
import type { AnswerMemory } from '../../node/0-base/loop/replies.ts';
import type { MemoryPool, Reservation } from '../memory/memory-pool.ts';
import type { RawResult, RequestMemory } from '../memory/request-memory.ts';
import type { Flow } from '../connections/flow.ts';

/** With this many dropped answers, all further queries of the connection wait. Each would be answered only to be dropped. */
const MAX_DROPPED = 1024;

interface Dropped {
  readonly result: RawResult;
  readonly pool: MemoryPool;
  readonly answerAgain: () => void;
}

/**
 * The memory for the large answers to the queries of one binary connection. Of those that had to be dropped, only one at a
 * time waits in each of the server's lines, and only while the client reads. Otherwise a single pipeline could take all the memory.
 */
export class LargeAnswers {
  readonly #memory: RequestMemory;
  readonly #flow: Flow;
  /** For the answers that have not been sent, and those that the node is about to write. */
  readonly #reserved: Reservation[] = [];
  readonly #dropped = new Set<Dropped>();
  readonly #awaited = new Map<MemoryPool, Reservation>();
  #isClosed = false;

  constructor(memory: RequestMemory, { socket, flow }: { socket: Socket; flow: Flow }) {
    this.#memory = memory;
    this.#flow = flow;
    socket.on('drain', () => this.proceed());
    socket.once('close', () => {
      this.#isClosed = true;
      for (const { release } of [...this.#awaited.values(), ...this.#reserved.splice(0)]) release();
      for (const { answerAgain } of this.#dropped) answerAgain();
      this.#dropped.clear();
    });
  }

  get isCrowded(): boolean {
    return this.#dropped.size >= MAX_DROPPED;
  }

  /** Returns whether there is memory for an answer now. Otherwise `answerAgain` is called when there is, or at the close. */
  admit(result: RawResult, answerAgain: () => void): boolean {
    const reservation = this.#memory.reserve(result)!;
    if (reservation.isGranted) {
      this.#keep(reservation, result.bytes);
      return true;
    }
    reservation.release();
    this.#dropped.add({ result, pool: reservation.pool, answerAgain });
    this.proceed();
    return false;
  }

  /** Asks for the memory of a subscriber's messages. */
  reserve(bytes: number): AnswerMemory {
    const reservation = this.#memory.reserve({ kind: 'changes', bytes, isCopy: true })!;
    return {
      isGranted: () => reservation.isGranted,
      settled: () => reservation.settled(),
      use: (written) => this.#keep(reservation, written),
      release: reservation.release,
    };
  }

  /** Returns the reservations that the next write must release. */
  take(): Reservation[] | undefined {
    return this.#reserved.length === 0 ? undefined : this.#reserved.splice(0);
  }

  /** Lets the next dropped answers wait for their memory. */
  proceed(): void {
    if (this.#flow.isBehind) return;
    for (const dropped of this.#dropped) if (!this.#awaited.has(dropped.pool)) this.#await(dropped);
  }

  #await(dropped: Dropped): void {
    const { result, pool, answerAgain } = dropped;
    const reservation = this.#memory.reserve(result)!;
    this.#dropped.delete(dropped);
    this.#awaited.set(pool, reservation);
    void reservation.settled().then(() => {
      this.#awaited.delete(pool);
      if (!this.#isClosed) this.#keep(reservation, result.bytes);
      answerAgain();
    });
  }

  #keep(reservation: Reservation, bytes: number): void {
    reservation.keep(bytes);
    this.#reserved.push(reservation);
  }
}
