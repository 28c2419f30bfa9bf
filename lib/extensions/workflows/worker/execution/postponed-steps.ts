import { call } from '../../../../client/part-calls.ts';
import { Maps } from '../../../../data/maps/operations.ts';
import { RETURNING_INTERRUPTIONS } from '../../../../data/queues/limits.ts';
import { postponedKey, type StepRecord } from '../../layout.ts';
import type { Journal } from './journal.ts';

/** An entry outlives its step's pause by this time, in which the next attempt renews or deletes it. */
const EXTRA_TTL_MS = 300_000;

/**
 * Updates the index of repeatedly postponed steps, from which nodes derive a finding. The run does not wait for this write, and
 * does not depend on it: a cluster that refuses it has a finding of its own.
 */
export function indexPostponement(
  journal: Journal,
  place: string,
  before: StepRecord | undefined,
  after: StepRecord,
): void {
  if (!keepsReturning(before) && !keepsReturning(after)) return;
  const { store, id, nowMs } = journal;
  const entry = { name: store.name, key: postponedKey(id, place) };
  const ttlMs = Math.max(0, (after.untilMs ?? 0) - nowMs) + EXTRA_TTL_MS;
  const ignore = (): void => undefined;
  if (keepsReturning(after))
    call(store.calls, Maps.put, { ...entry, value: true, ttlMs }, undefined).catch(ignore);
  else call(store.calls, Maps.delete, entry, undefined).catch(ignore);
}

function keepsReturning(record: StepRecord | undefined): boolean {
  return (record?.postponed ?? 0) >= RETURNING_INTERRUPTIONS;
}
