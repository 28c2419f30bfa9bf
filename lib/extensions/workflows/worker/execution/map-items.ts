import { callback, checkOptions, required, wholeNumber } from '../../../../util/check-options.ts';
import type { RunMapOptions } from '../../types.ts';
import { isIntended } from '../replay/hold.ts';
import type { Replay } from '../replay/replay.ts';

/** See `RunSteps.map`. Results reach the code in a stored order, so each replay begins the items in the same order too. */
export async function mapItems(
  items: Iterable<unknown>,
  rest: readonly unknown[],
  replay: Pick<Replay, 'lastOrder' | 'endMap'>,
): Promise<unknown[]> {
  const [work, options = {}] = (typeof rest[0] === 'function' ? rest : [rest[1], rest[0]]) as [
    (item: unknown, index: number) => unknown,
    RunMapOptions?,
  ];
  checkOptions({ work }, { work: required(callback) });
  checkOptions(options, { concurrency: wholeNumber(1) });
  const all = [...items];
  const results = all.map((): unknown => undefined);
  const failures: unknown[] = [];
  let next = 0;
  let hasBug = false;
  const takeItems = async (): Promise<number> => {
    while (next < all.length && failures.length === 0 && !hasBug) {
      const index = next++;
      try {
        results[index] = await work(all[index], index);
      } catch (error) {
        // A failure waits for the other items, so that a `catch` can undo them all. A bug must stop the run at once.
        hasBug ||= !isIntended(error);
        if (hasBug) throw error;
        failures.push(error);
      }
    }
    return replay.lastOrder;
  };
  const lastOrders = await Promise.all(
    Array.from({ length: Math.min(options.concurrency ?? Infinity, all.length) }, takeItems),
  );
  if (!replay.endMap({ order: replay.lastOrder, lastOrders })) return new Promise(() => undefined);
  if (failures.length > 0) throw failures[0];
  return results;
}
