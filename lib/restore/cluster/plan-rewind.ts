import { messageOf } from '../../../protocol/errors.ts';
import type { Repository } from '../../backup/repository.ts';
import type { RestorePoint } from '../../backup/restore-point.ts';
import { toStderr } from '../../command-line/numbers.ts';
import type { DataCopy } from '../../operations/data-copy.ts';
import { itemsOf } from '../copy/copy-items.ts';
import { laterLogs } from '../plan/later-log.ts';
import type { PlanFacts, Selection } from '../plan/plan-facts.ts';
import { planJobs } from '../plan/plan-jobs.ts';
import { hasWork } from '../plan/plan-runs.ts';
import { planToStderr, type ShownPlan, showPlan } from '../plan/show-plan.ts';
import { contentOf, PastState } from '../replay/past-state.ts';
import type { SourceOptions } from '../source/backup-source.ts';
import { PlanBudget } from './plan-budget.ts';

/** Prints which jobs a new cluster with the state at `point` will repeat. Resolves to null if that cannot be computed. */
export async function planRewind(
  repository: Repository,
  point: RestorePoint,
  options: SourceOptions,
): Promise<ShownPlan | null> {
  const budget = new PlanBudget();
  const plan = await makePlan(repository, point, options, budget).catch((error: unknown) => {
    // The nodes may be able to replay what this command cannot, such as the log of a custom state machine.
    const why = messageOf(budget.failure ?? error).split('. ')[0]!;
    planToStderr(`not available, so any job may run again: ${why}`);
    return null;
  });
  await budget.release();
  return plan;
}

async function makePlan(
  repository: Repository,
  point: RestorePoint,
  options: SourceOptions,
  budget: PlanBudget,
): Promise<ShownPlan> {
  const newState = (): PastState => new PastState(undefined, budget);
  // Counters and stacks have no jobs, and there may be millions of them, so the plan skips them.
  const skips = ({ accumulates }: DataCopy): boolean => accumulates !== undefined;
  const state = newState();
  try {
    await state.load(contentOf(point));
    const selections: Selection[] = [];
    let jobs = 0;
    for (const namespace of state.namespaces()) {
      const source = state.source(namespace, Date.now());
      const items = (await itemsOf(source, undefined, { skips }, toStderr)).filter(hasWork);
      selections.push({ namespace, source, items });
      for (const { copy, name } of items) jobs += copy.jobs ? copy.count(source, name) : 0;
    }
    budget.checkJobs(jobs);
    const facts: PlanFacts = {
      mode: 'replace',
      client: null,
      isRelated: true,
      receipts: null,
      logs: await laterLogs(null, repository, point, options),
      repeats: true,
      newState,
      checkMemory: () => budget.check(),
      newMachine: () => Promise.resolve(undefined),
      caughtUp: () => state.caughtUp(),
      warn: toStderr,
    };
    return showPlan(selections, await planJobs(selections, facts), facts);
  } finally {
    await state.close();
  }
}
