import type { RunStore } from '../../client/run-store.ts';
import { parsePlace } from '../../layout.ts';
import { knownNamesOf } from './known-names.ts';
import { hasEffect } from '../replay/course.ts';
import { type Hold, overtaken } from '../replay/hold.ts';
import type { Deferred } from '../replay/replay.ts';
import { hasLost, type Step } from '../steps/step.ts';

/*
 * A step that earlier code had behind a wait must not begin beside that wait. Such code comes to all stored steps, so it seems
 * to fit. But without the `await` before `waitFor('paid')`, a deployment would ship every order that is waiting for its payment.
 */

interface Overtaking {
  readonly step: Step;
  readonly wait: Step;
}

/** Returns the new steps that begin together with a wait at which other code has stood alone. */
export function besideWaits(deferred: readonly Deferred[]): Overtaking[] {
  const waits = new Map<number, Step>();
  for (const { step } of deferred)
    if (step.record?.isAlone === true && step.record.stamp !== step.stamp && !hasLost(step))
      waits.set(step.after, step);
  return deferred.flatMap(({ step, call }) => {
    const wait = waits.get(step.after);
    const isNew = step.record === undefined && call.added !== true && hasEffect(step.place);
    return wait !== undefined && isNew && !hasLost(step) ? { step, wait } : [];
  });
}

/** Resolves to a hold if that other code had one of these steps. Otherwise they were added. */
export async function holdIfMoved(store: RunStore, found: readonly Overtaking[]): Promise<Hold | undefined> {
  const known = new Map<Step, (name: string) => boolean>();
  for (const { step, wait } of found) {
    if (!known.has(wait)) known.set(wait, await knownNamesOf(store, wait.record!.stamp!));
    if ([step.name, parsePlace(step.place).name].some(known.get(wait)!))
      return overtaken(wait.place, step.place);
  }
  return undefined;
}
