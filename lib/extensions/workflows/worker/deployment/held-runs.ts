import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { HELD, heldId, heldKey, RunKeys } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { hasNewerWorkers } from './deployments.ts';
import { mustWait, reportHold, withHold } from './holding.ts';
import { endsRollback, isNewerRun, isTooOldFor } from './rollback.ts';
import { passOver } from '../upkeep/lost-runs.ts';
import { repeatedly } from '../repeatedly.ts';
import { verdictOn } from './verdict.ts';

const AT_ONCE = 10;
/** Going through the held runs takes at most a twentieth of a worker's time. */
const REST_FACTOR = 20;
const MAX_REST_MS = 600_000;
const LOCAL = { level: 'local' } as const;

/**
 * Releases the held runs that this worker's code fits, until the returned function is called. It replays each
 * run, because nothing else shows whether a function that the code calls has been fixed. Nothing is written
 * for a run that stays held.
 */
export function watchHeldRuns(context: WorkerContext): () => void {
  const { store } = context;
  const { runtime } = store.calls;
  let nextMs = 0;
  return repeatedly(context, async (isOver) => {
    const startedMs = runtime.now();
    if (startedMs < nextMs) return;
    for await (const entries of store.pages(HELD, AT_ONCE, LOCAL)) {
      if (isOver()) return;
      await Promise.all(
        entries.map(({ key }) =>
          review(context, heldId(key)).catch(
            (error: unknown) => hasCode(error, 'CONFLICT') || passOver(error),
          ),
        ),
      );
    }
    nextMs = startedMs + Math.min((runtime.now() - startedMs) * REST_FACTOR, MAX_REST_MS);
  });
}

async function review(context: WorkerContext, id: string): Promise<void> {
  const { store, definition } = context;
  const { head } = await store.head(id, new RunKeys(id), LOCAL);
  if (head?.state !== 'running' || head.held === undefined)
    return store.edit(id, async (edit) => {
      const present = await edit.readHead();
      if (present?.state !== 'running' || present.held === undefined) edit.map.delete(heldKey(id));
    });
  if (endsRollback(definition, head))
    return store.edit(id, async (edit) => {
      const present = await edit.readHead();
      if (present === undefined || !endsRollback(definition, present)) return;
      edit.replaceHead(present, { ...present, held: present.held!.rollback!.earlier });
      edit.wake(present);
    });
  const staysHeld = isTooOldFor(definition, head)
    ? head.held.rollback?.version === definition.version
    : mustWait(context, head);
  if (staysHeld || (isNewerRun(definition, head) && (await hasNewerWorkers(context)))) return;
  const verdict = await verdictOn(context, id, LOCAL);
  if (verdict === undefined) return;
  const { hold } = verdict;
  const { head: judged, headRevision } = verdict.stored;
  if (judged?.held === undefined) return;
  if (hold !== undefined) {
    if (hold.olderVersion === undefined) return;
    // Replace the earlier hold, whose advice was meant for the newer code.
    await store.edit(id, (edit) => {
      edit.requireHead(headRevision);
      edit.replaceHead(judged, withHold(context, judged, hold, judged.held!.isAsleep));
    });
    reportHold(context, id, judged, hold);
    return;
  }
  // Only the worker that takes the job knows whether it may make the attempt.
  if (judged.held.awaits !== undefined) return store.edit(id, (edit) => edit.wake(judged));
  const sleepsOn = judged.held.isAsleep === true && verdict.isAtRest === true;
  await store.edit(id, (edit) => {
    edit.requireHead(headRevision);
    edit.replaceHead(judged, { ...judged, held: undefined });
    if (!sleepsOn) edit.wake(judged);
  });
}
