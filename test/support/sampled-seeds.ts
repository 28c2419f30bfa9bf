// CI runs the first third of a range of seeds. `npm run test:soaks` runs each slow test that imports this module with
// ALL_SEEDS=1. A seed that once found a bug must always run, so it does not belong in such a range.
import type { Test } from 'tap';

/** How often each thing happened in a run. */
export type Counts<Name extends string = string> = Readonly<Partial<Record<Name, number>>>;

/** Returns how many of `count` seeds run. */
export function sampleSize(count: number): number {
  return process.env['ALL_SEEDS'] === '1' ? count : Math.ceil(count / 3);
}

/** Yields the first third of `count` seeds, and further ones of them until `isEnough` returns true. */
export function* sampledSeeds(
  first: number,
  count: number,
  isEnough: () => boolean = () => true,
): Generator<number, void> {
  const least = sampleSize(count);
  for (let i = 0; i < count && (i < least || !isEnough()); i++) yield first + i;
}

/**
 * Runs a sample of the seeds, and asserts that each sum of their counts exceeds its value in `floors`. Runs in which
 * nothing happened prove nothing, so the sample grows until it reaches the floors of the whole range.
 */
export async function checkSeeds<Name extends string>(
  t: Test,
  [first, count]: readonly [first: number, count: number],
  run: (seed: number) => Promise<Counts<NoInfer<Name>>>,
  floors: Readonly<Record<Name, number>>,
): Promise<void> {
  const sums = (Object.keys(floors) as Name[]).map((name) => ({ name, sum: 0 }));
  const failures: string[] = [];
  let runs = 0;
  for (const seed of sampledSeeds(first, count, () => sums.every(({ name, sum }) => sum > floors[name]))) {
    runs++;
    try {
      const counts = await run(seed);
      for (const each of sums) each.sum += counts[each.name] ?? 0;
    } catch (error) {
      failures.push(`seed ${seed}: ${(error as Error).message}`);
    }
  }
  t.strictSame(failures.slice(0, 10), [], `${failures.length} of ${runs} seeds failed`);
  for (const { name, sum } of sums) t.ok(sum > floors[name], `${name}: ${sum}, must exceed ${floors[name]}`);
}
