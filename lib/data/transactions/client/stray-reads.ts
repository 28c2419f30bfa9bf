import { nextTick } from 'node:process';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { soon } from '../../../util/runtime.ts';
import { warnOnce } from '../../../util/warn-once.ts';

const AWAIT_THEM =
  'Await each of them: in place of forEach(async …), use for … of, or await Promise.all(items.map(…))';

/** Taken now, because the fake timers of test runners replace it. */
const afterMicrotasks = nextTick;
let turn = 0;
let isCounting = false;

/** Returns a number that stays the same until all microtasks have run, so before any timer or I/O. */
function currentTurn(): number {
  if (!isCounting) soon(() => afterMicrotasks(endTurn));
  isCounting = true;
  return turn;
}

function endTurn(): void {
  turn++;
  isCounting = false;
}

/**
 * Judges the reads that a function has left under way. The loser of a `Promise.race` does no harm, but a forgotten `await`
 * would commit half a transaction, or `undefined - 1`. There are two signs of one: a change that comes after the function's
 * end, and a function with changes that has waited for nothing since its last read.
 */
export class StrayReads {
  /** How many changes the function has made. */
  changes = 0;
  #hasAny = false;
  #hasChanges = false;
  #hasLateChange = false;
  #hasNotWaited = false;
  /** The turn in which the last read began; −1 if an answer has come since. */
  #readInTurn = -1;
  #excusedTurn = -1;

  /** Whether nothing may be committed. */
  get areSlip(): boolean {
    return this.#hasAny && (this.#hasLateChange || (this.#hasChanges && this.#hasNotWaited));
  }

  /** `isLate`: whether the function has ended. */
  onRead(isLate: boolean): void {
    if (isLate) this.#hasAny = true;
    else this.#readInTurn = currentTurn();
  }

  onAnswer(othersUnderWay: number): void {
    this.#readInTurn = -1;
    // This may have won a race, whose loser can begin its next read before the function ends.
    if (othersUnderWay > 0) this.excuse();
  }

  onChange(isLate: boolean): void {
    this.changes++;
    if (isLate) this.#hasLateChange = true;
    else this.#hasChanges = true;
  }

  /** Lets the function end in this turn without waiting, as after a `pop` whose value is not needed. */
  excuse(): void {
    this.#excusedTurn = currentTurn();
  }

  onEnd(readsUnderWay: number): void {
    const began = this.#readInTurn;
    this.#hasAny = readsUnderWay > 0;
    this.#hasNotWaited = began === turn && began !== this.#excusedTurn;
  }

  /** @throws CordwoodError `BAD_COMMAND` if nothing may be committed */
  check(): void {
    if (this.areSlip)
      throw new CordwoodError(
        'BAD_COMMAND',
        `the transaction has changed nothing, because its function ended while reads were under way. ${AWAIT_THEM}`,
      );
    if (this.#hasAny)
      warnOnce(
        'CORDWOOD_READ_NOT_AWAITED',
        `the function of a transaction ended while reads were under way. ${AWAIT_THEM}`,
      );
  }
}
