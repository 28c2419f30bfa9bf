import { hasLost } from '../steps/step.ts';
import { hasEffect } from './course.ts';
import type { Deferred } from './replay.ts';

/**
 * Returns the places of new steps that lack `added: true` and begin at a point that the run has already passed.
 *
 * Code with such a step can still reach every recorded step: `Promise.all([storedWait, newStep])` does, and so does code that
 * has lost the `await` before a wait. A step whose worker crashed has no record either, so only a recorded fact tells the two
 * apart. That is the run's frontier, or in a journal without one, a wait that began while no step was running.
 */
export function parallelAdditions(deferred: readonly Deferred[], frontier: number): string[] {
  const withoutSteps = new Set(deferred.flatMap(({ step }) => (step.record?.isAlone ? step.after : [])));
  // A retry waives the records behind the step that it repeats, and these then say nothing about earlier points.
  const lastAlone = deferred.reduce(
    (last, { step: { record, after } }) =>
      record?.isAlone && !record.isWaived ? Math.max(last, after) : last,
    -1,
  );
  return deferred.flatMap(({ step, call }) => {
    const isNew = step.record === undefined && call.added !== true && call.kind !== 'race' && !hasLost(step);
    const isPassed =
      step.after <= frontier ||
      ((withoutSteps.has(step.after) || step.after < lastAlone) && hasEffect(step.place));
    return isNew && isPassed ? step.place : [];
  });
}
