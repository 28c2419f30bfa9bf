import { CounterOp } from '../../../lib/data/counters/operations.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import type { Random } from '../../support/random.ts';

/** Random commands and queries of all data types, with values of all sizes. */
export class MixedWorkload {
  readonly #random: Random;
  readonly #taken: [id: number, token: number][] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  command(): unknown[] {
    const { below } = this;
    return this.#random.pick([
      () => [StackOp.push, `s${below(6)}`, this.#value()],
      () => [StackOp.pushMany, `s${below(6)}`, [this.#value(), 1, this.#value()]],
      () => [StackOp.pop, `s${below(6)}`],
      () => (below(20) === 0 ? [StackOp.drop, `s${below(6)}`] : [StackOp.popMany, `s${below(6)}`, 2]),
      () =>
        this.#random.pick([
          [StackOp.push, `s${below(6)}`, this.#value(), 20, true],
          [StackOp.move, `s${below(6)}`, `s${below(6)}`],
          below(10) === 0 ? [StackOp.clear, `s${below(6)}`] : [StackOp.trim, `s${below(6)}`, below(30)],
        ]),
      () => [MapOp.put, 'm', `k${below(600)}`, this.#value(), null, below(3) === 0 ? 3000 : null],
      () => [MapOp.put, 'm', `k${below(600)}`, Buffer.alloc(300, below(256))],
      () => (below(30) === 0 ? [MapOp.clear, 'm', `k${below(10)}`] : [MapOp.delete, 'm', `k${below(600)}`]),
      () => [CounterOp.add, `c${below(400)}`, 1],
      () => [QueueOp.push, 'q', this.#value()],
      () => [QueueOp.push, 'q', this.#value()],
      () => [QueueOp.take, 'q', 2000],
      () => [below(4) === 0 ? QueueOp.fail : QueueOp.ack, 'q', ...(this.#taken.pop() ?? [1, 1])],
    ])();
  }

  query(): unknown[] {
    const { below } = this;
    return this.#random.pick([
      [StackOp.top, `s${below(6)}`],
      [StackOp.peek, `s${below(6)}`, 5],
      [StackOp.range, `s${below(6)}`, -3, -2],
      [MapOp.get, 'm', `k${below(600)}`],
      [MapOp.list, 'm', `k${below(10)}`, null, 30, true],
      [MapOp.count, 'm', 'k'],
      [QueueOp.info, 'q'],
    ]);
  }

  took(command: unknown[], answer: unknown): void {
    // A repeat has the answer of another command.
    if (command[0] === QueueOp.take && Array.isArray(answer) && answer.length >= 5 && answer[0] > 0)
      this.#taken.push([answer[0], answer[1]]);
  }

  readonly below = (end: number): number => this.#random.below(end);

  #value(): Buffer {
    const bytes = this.below(150) === 0 ? 250_000 + this.below(300_000) : this.below(2 ** this.below(14));
    return Buffer.alloc(bytes, `${this.below(1e9)}`);
  }
}
