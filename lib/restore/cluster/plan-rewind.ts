import { getHeapStatistics } from 'node:v8';
import { messageOf } from '../../../protocol/errors.ts';
import type { Repository } from '../../backup/repository.ts';
import type { RestorePoint } from '../../backup/restore-point.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { itemsOf } from '../copy/copy-items.ts';
import { laterLogs } from '../plan/later-log.ts';
import type { PlanFacts, Selection } from '../plan/plan-facts.ts';
import { planJobs } from '../plan/plan-jobs.ts';
import { hasWork } from '../plan/plan-runs.ts';
import { planToStderr, showPlan } from '../plan/show-plan.ts';
import { contentOf, PastState } from '../replay/past-state.ts';
import type { SourceOptions } from '../source/backup-source.ts';

/** An upper bound for the heap that a plan needs for each job. */
const JOB_BYTES = 1024;

/** Prints which jobs a new cluster with the state at `point` will repeat. Resolves to null if that cannot be computed. */
export async function planRewind(
  repository: Repository,
  point: RestorePoint,
  options: SourceOptions,
): Promise<object[] | null> {
  let past: PastState | undefined;
  try {
    const state = (past = new PastState());
    await state.load(contentOf(point));
    const selections: Selection[] = [];
    let jobs = 0;
    for (const namespace of state.namespaces()) {
      const source = state.source(namespace, Date.now());
      const items = (await itemsOf(source, undefined, {}, toStderr)).filter(hasWork);
      selections.push({ namespace, source, items });
      for (const { copy, name } of items) jobs += copy.jobs ? copy.count(source, name) : 0;
    }
    // A full heap would end the process, and the restore itself needs no memory for jobs.
    if (jobs * JOB_BYTES > getHeapStatistics().heap_size_limit)
      throw new Error(`a plan for ${jobs} jobs needs a larger --max-old-space-size in NODE_OPTIONS`);
    const facts: PlanFacts = {
      mode: 'replace',
      client: null,
      isRelated: true,
      receipts: null,
      logs: await laterLogs(null, repository, point, options),
      repeats: true,
      newState: () => new PastState(),
      newMachine: () => Promise.resolve(undefined),
      caughtUp: () => state.caughtUp(),
      warn: toStderr,
    };
    await planJobs(selections, facts);
    return showPlan(selections, facts);
  } catch (error) {
    // The nodes may be able to replay what this command cannot, such as the log of a custom state machine.
    planToStderr(`not available, so any job may run again: ${messageOf(error).split('. ')[0]!}`);
    return null;
  } finally {
    await past?.close();
  }
}
