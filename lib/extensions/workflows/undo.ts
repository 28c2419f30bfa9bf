import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import {
  type Capture,
  type CopySource,
  type Deletion,
  type Elements,
  encoded,
  itemsIn,
  runOn,
} from '../../operations/data-copy.ts';
import { Maps } from '../../data/maps/operations.ts';
import { stashEntry } from '../../data/maps/undo.ts';
import { Queues } from '../../data/queues/operations.ts';
import { idOf, waitingParent, workflowCopy } from './copy.ts';
import { type Head, RunKeys, type StepRecord, storeName, type UpkeepJob, upkeepName } from './layout.ts';

/** Recognises the put with which the deletion of a run begins. */
export function runDeletionOf([, name, key, head]: Elements): Deletion | null {
  if (typeof name !== 'string' || workflowCopy('map', name) === undefined) return null;
  const id = idOf(String(key));
  if (id === undefined || key !== new RunKeys(id).head || (head as Head).isRemoved !== true) return null;
  const workflow = name.slice(storeName('').length);
  return {
    text: `workflow delete ${workflow} ${id}`,
    name,
    capture: ({ source }) => captureRun(source, workflow, id),
  };
}

/** Nothing is added to a run once it is marked as removed, so the first piece sees all that the later ones delete. */
function captureRun(stash: CopySource, workflow: string, id: string): Capture {
  const name = storeName(workflow);
  const { head, range, seen } = new RunKeys(id);
  let [count, children, hasEnded] = [0, 0, false];
  const childWorkflows = new Set<string>();
  return {
    childWorkflows,
    get caution() {
      if (children === 0 || hasEnded) return undefined;
      return (
        `the run waits for ${children === 1 ? 'a child' : `${children} children`} that ` +
        'Cordwood cancelled when the run was deleted. The restored run will be notified of the ' +
        'cancellation, and may then fail and compensate for its steps'
      );
    },
    get count() {
      return count;
    },
    piece(_, state, run) {
      const entries = [range, seen].flatMap((prefix) => [
        ...itemsIn(state, Maps.list, { name, prefix, withValues: false }),
      ]);
      // Events are received in the order of their revisions.
      for (const { key } of entries.sort((a, b) => (a['revision'] as number) - (b['revision'] as number))) {
        const entry: Result = { ...runOn(state, Maps.get, { name, key }), key };
        if (key === head)
          hasEnded = (decodeValue(entry['value'] as Uint8Array) as Head).endedMs !== undefined;
        if (waitingParent(entry) !== undefined) {
          children++;
          childWorkflows.add((decodeValue(entry['value'] as Uint8Array) as StepRecord).child!.workflow);
        }
        stashEntry(stash, name, entry);
      }
      if (run() !== undefined) count = entries.length;
      return null;
    },
    async *steps(options) {
      yield* workflowCopy('map', name)!.steps(stash, name, options);
      // The deletion has cancelled the run's jobs, so this job makes a worker add them again.
      const value = encodeValue({ task: 'mend' } satisfies UpkeepJob);
      yield { body: encoded(Queues.push, { name: upkeepName(workflow), value }), items: 0, isLast: true };
      options.onNote('if a parent run was notified of the deletion, that notification is not undone');
    },
  };
}
