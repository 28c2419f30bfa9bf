/**
 * Returns how many seeds of one generator to run: `few` on every change, and `all` where time does not matter. The runner
 * adds each test file that calls this to the soaks, so the other seeds run every night.
 */
export function seedCount(few: number, all: number): number {
  return process.env['TEST_ALL_SEEDS'] === '1' ? all : few;
}
