/**
 * Runs the steps one after the other, each of them even if an earlier one failed: a shutdown should be complete. The
 * first step begins before this function returns.
 *
 * @throws the first error, at the end
 */
export async function everyStep(steps: readonly (() => Promise<void> | void)[]): Promise<void> {
  const errors: unknown[] = [];
  for (const step of steps) {
    try {
      await step();
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
}
