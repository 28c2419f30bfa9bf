import { CordwoodError } from '../../../../../protocol/errors.ts';
import { describeRun } from '../../errors.ts';
import { parsePlace } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import type { Execution } from '../execution/execution.ts';

/**
 * Returns why a run must not continue as new; null if it may. A deployment can put `continueAsNew` at a turn of a loop that
 * the run has passed. The records of the later turns would go with the journal, and these would run again with other keys.
 *
 * Code whose last steps were removed also ends early, and must not fail its runs. Only the names tell the two apart, so a
 * step that does not look like a further turn is just reported.
 */
export function checkContinuation(
  { definition, onError }: WorkerContext,
  { journal, names, reachedOrder }: Execution,
): Error | null {
  if (journal.head!.earlyContinuation === 'allowed') return null;
  const ahead = [...journal.records]
    .filter(([place, { state, order }]) => state === 'done' && order! > reachedOrder && !names.isSpent(place))
    .sort(([, a], [, b]) => a.order! - b.order!)
    .map(([place]) => parsePlace(place))
    .filter(({ kind }) => kind === 'step' || kind === 'child')
    .map(({ name }) => name);
  if (ahead.length === 0) return null;
  const known = new Set([...names.used('step'), ...names.used('child')].flatMap(endsOf));
  const turn = ahead.find((name) => endsOf(name).some((end) => known.has(end)));
  const step = turn ?? ahead[0]!;
  const what = `the code has called continueAsNew before reaching the finished step ${JSON.stringify(step)}`;
  if (turn === undefined && !journal.checksCourse) {
    const message = `${what}. Unless you have removed that step, it may now run again: check this run`;
    onError(new CordwoodError('CONFLICT', message), { id: journal.id, step });
    return null;
  }
  return new CordwoodError(
    'CONFLICT',
    `${what}, which could then run again. Deploy code that takes this run past its finished steps first (see ` +
      `run.lowestVersion), and retry it. If no step would be repeated, retry ${describeRun(definition.name, journal.id)} ` +
      'with the option steps: []',
  );
}

/** The names of a loop's turns share their first or their last word, apart from numbers. */
function endsOf(name: string): string[] {
  const words = name.replace(/[\da-f]{8,}|\d+/g, '0').match(/[\p{L}\d]+/gu) ?? [name];
  return [`${words[0]} `, ` ${words.at(-1)}`];
}
