// @shares-process
// The time of a waiting line starts again whenever an earlier wait gets a value.
import t, { type Test } from '../support/tap.ts';
import { OtherWaits } from '../../bin/nc/other-waits.ts';
import { WaitingTakes } from '../../bin/nc/waiting-takes.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Result } from '../../protocol/operations/operation.ts';

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);

/**
 * Runs the lines in virtual time, while one value arrives in each of the first `values` seconds. Returns `value@second` for
 * each line. Takes get any value, the newest call first; another wait gets only the value with its own number.
 */
async function replies(t: Test, lines: string[], values: number, timeOut: () => Result | null) {
  let second = 0;
  const clock = t.capture(performance, 'now', () => second * 1000);
  const [takes, others] = [new WaitingTakes(), new OtherWaits()];
  const polls = new Set<() => boolean>();
  const ended: string[] = [];
  let [taken, left] = [0, lines.length];
  for (const [n, line] of lines.entries()) {
    const request = VOCABULARY.parseLine(line)!;
    const isTake = request.operation.removes !== undefined;
    const send = async ({ fields }: OperationRequest): Promise<Result | null> => {
      const untilSecond = second + Math.floor((fields['waitMs'] as number) / 1000);
      const value = await new Promise<number | null>((resolve) =>
        polls.add(() => {
          if ((isTake ? taken : n) < Math.min(second, values)) resolve(isTake ? taken++ : n);
          else if (second >= untilSecond) resolve(null);
          else return false;
          return true;
        }),
      );
      return value === null ? timeOut() : { value, state: 'done' };
    };
    void (isTake ? takes.run(request, send, () => true) : others.run(request, send))
      .catch(() => null)
      .then((result) => {
        ended[n] = `${(result?.['value'] as number | undefined) ?? 'none'}@${second}`;
        left--;
        takes.release();
      });
  }
  const isOver = (): boolean => left === 0 || second > 200;
  while (!isOver()) {
    const answered = [...polls].reverse().filter((poll) => poll() && polls.delete(poll));
    if (answered.length === 0) second++;
    await nextTurn();
  }
  clock.restore();
  return ended;
}

function lockIsHeld(): never {
  throw new CordwoodError('CONFLICT', 'the lock is held');
}

for (const [line, timeOut = (): null => null] of [
  ['pop results'],
  ['pop results --idempotency-key N'],
  ['take mail --count N'],
  ['queue result mail N'],
  ['workflow result order N'],
  ['queue job mail N', () => ({ state: 'waiting' })],
  ['locks acquire door N', lockIsHeld],
] as [string, (() => Result | null)?][])
  t.test(line, async (t) => {
    const lines = range(70).map((n) => `${line.replace('N', `${n + 1}`)} --wait 4s`);
    for (const values of [70, 10, 0])
      t.strictSame(
        await replies(t, lines, values, timeOut),
        range(70).map((n) => (n < values ? `${n}@${n + 1}` : `none@${values + 4}`)),
        `${values} values arrive, and the idle waits end together`,
      );
  });
