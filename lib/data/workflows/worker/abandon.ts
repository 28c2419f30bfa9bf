import { RunEdit } from '../client/run-edit.ts';
import type { StepRecord } from '../layout.ts';
import type { Journal } from './journal.ts';

/** Stores that a step which was waiting has lost its race, and cancels its child. */
export function abandon(journal: Journal, place: string, record: StepRecord): Promise<void> {
  const { keys } = journal;
  const { child } = record;
  return journal.commit(async (edit, attempt) => {
    if (child !== undefined) {
      const own = new RunEdit(attempt, child.workflow, child.id);
      await own.cancel(journal.store.wallNow(), true, journal.parentAt(place));
      edit.map.delete(`${keys.inbox}child/${place}`);
    }
    // Without the child in the record, its end is not sent here, where nothing would receive it.
    edit.map.put(keys.steps + place, { ...record, state: 'abandoned', child: undefined });
  });
}
