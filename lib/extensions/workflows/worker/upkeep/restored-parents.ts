import { CordwoodError } from '../../../../../protocol/errors.ts';
import { openChildren } from '../../client/run-changes.ts';
import { isChildOf, RunEdit } from '../../client/run-edit.ts';
import type { RunStore } from '../../client/run-store.ts';
import { describeRun } from '../../errors.ts';
import { awaitsChild, LOST_NONCE, RunKeys, type StepRecord } from '../../layout.ts';

/* A child tells its parent of its end only once. A parent that is restored to an earlier time would wait for that forever. */

/**
 * Delivers to a run the outcomes of the children that it waits for. Resolves to an error if one of them is
 * gone, or has lost data.
 */
export async function rejoinChildren(store: RunStore, id: string): Promise<CordwoodError | undefined> {
  const { head } = await store.head(id, new RunKeys(id));
  if (head === undefined) return undefined;
  let missing: StepRecord['child'];
  for await (const children of openChildren(store, id, head)) {
    const gone = await Promise.all(children.map(({ parent }) => rejoin(store, id, parent.place)));
    missing ??= gone.find((child) => child !== undefined);
  }
  // Report a missing child instead of starting it again, which would repeat finished steps. Its own restore
  // may be under way.
  return (
    missing &&
    new CordwoodError(
      'DATA_LOST',
      `the run waits for its child, ${describeRun(missing.workflow, missing.id)}, which has lost data or ` +
        "was not restored with it. If the child is listed among its workflow's runs, follow the advice in " +
        "its error. Otherwise restore the child's workflow, or cancel this run",
    )
  );
}

/** Resolves to the child at this place if that will never answer. */
function rejoin(store: RunStore, id: string, place: string): Promise<StepRecord['child']> {
  return store.commit(async (attempt) => {
    const edit = new RunEdit(attempt, store.workflow, id);
    const [head, record, message] = await Promise.all([
      edit.readHead(),
      edit.map.get(edit.keys.steps + place) as Promise<StepRecord | undefined>,
      edit.map.get(`${edit.keys.inbox}child/${place}`),
    ]);
    if (head?.state !== 'running' && head?.state !== 'failed') return undefined;
    if (record === undefined || !awaitsChild(record) || message !== undefined) return undefined;
    const child = new RunEdit(attempt, record.child!.workflow, record.child!.id);
    const parent = { workflow: store.workflow, id, nonce: head.nonce, place };
    let own = await child.readAnyHead();
    // Store the parent in the head that replaces a lost one, so that the parent is told if the child is
    // cancelled.
    if (own?.nonce === LOST_NONCE && own.parent === undefined && own.isRemoved !== true)
      child.map.put(child.keys.head, (own = { ...own, parent }));
    if (!isChildOf(own, parent) || (own!.isLost === true && own!.state !== 'cancelled')) return record.child;
    if (own!.state !== 'running') await child.tellParent(own!);
    return undefined;
  });
}
