import { printLine } from '../../command-line/print.ts';
import type { JobId } from '../../operations/data-copy.ts';
import { counted, idsText, oneLine } from '../../util/text.ts';
import type { PlanFacts, Selection } from './plan-facts.ts';

const ACTIONS = { run: 'will run again', fail: 'will be restored as failed', skip: 'will be skipped' };

export function planToStderr(text: string): void {
  process.stderr.write(`cordwood: plan: ${text}\n`);
}

/** Prints what a command is about to do, and returns the same for `--json`, which has all job IDs. */
export function showPlan(
  selections: readonly Selection[],
  { mode, unknownJobs = 'run', warn }: PlanFacts,
  inform: (text: string) => void = planToStderr,
): object[] {
  return selections.flatMap(({ items, namespace }) =>
    items.map(({ as, copy, deleted, existing, jobs, kind, name, plan, runs }) => {
      const what = oneLine(
        `the ${copy.noun} ${as}${selections.length > 1 ? ` in the namespace ${namespace}` : ''}`,
      );
      if (existing === 'added')
        warn(
          `${what} is not empty, and ${copy.accumulates!}${mode === 'merge' ? '. To leave it unchanged, use --only-missing instead of --merge' : ''}`,
        );
      const noun = runs === undefined ? 'job' : 'run';
      const list = (ids: readonly JobId[], why: string, action = ACTIONS.run): void => {
        if (ids.length > 0)
          warn(`${counted(ids.length, noun)} of ${what} ${why}, and ${action} (${oneLine(idsText(ids))})`);
      };
      const count = (counts: Record<string, number>): object => {
        const words = Object.entries(counts).map(([word, number]) => `${number} ${word}`);
        inform(`the ${noun}s of ${what}: ${words.join(', ')}`);
        return { ...counts, deletedIds: deleted };
      };
      list(deleted ?? [], 'cannot be restored from this restore point', 'will be deleted');
      if (runs !== undefined) {
        const [{ finished, present }, unknownIds] = [runs, [...runs.unknown]];
        const counts = count({ finished: finished.length, present, unknown: unknownIds.length });
        const ignored = unknownJobs === 'run' ? '' : ', because --unknown-jobs does not apply to runs';
        list(
          unknownIds,
          'may have executed steps that the restore point lacks',
          `will repeat such steps${ignored}`,
        );
        if (finished.length > 0)
          warn(
            oneLine(
              `this restore repeats the later steps of ${counted(finished.length, 'run')} of ${name} that ` +
                `ended since the restore point, such as ${idsText(finished.map((id) => JSON.stringify(id)))}`,
            ),
          );
        const repeatedIds = [...unknownIds, ...finished];
        return { namespace, kind, name, as, runs: { ...counts, unknownIds, repeatedIds } };
      }
      if (plan === undefined) {
        inform(`${what} ${existing === 'kept' ? 'exists, and is left unchanged' : 'is restored'}`);
        return { namespace, kind, name, as, existing };
      }
      const { cancelled = [], failed = [], refused = [], waiting = [] } = plan;
      const { finished = [], held = [], present = [], substituted = [], unrecorded = [] } = plan;
      const unknownIds = [...held, ...unrecorded, ...substituted];
      const again = finished.filter((id) => !jobs!.spent.has(id));
      const doubled = present.filter((id) => !jobs!.live.has(id));
      const counts = count({
        unfinished: waiting.length + failed.length + cancelled.length + refused.length,
        finished: finished.length,
        present: present.length,
        unknown: unknownIds.length,
      });
      list(held, 'had been given to a worker that has not reported success', ACTIONS[unknownJobs]);
      list(unrecorded, 'may have finished since the backup', ACTIONS[unknownJobs]);
      list(substituted, 'may have run as a copy, or as a newer job with the same key', ACTIONS[unknownJobs]);
      list(refused, 'had a transaction that was refused or rolled back');
      list(again, 'finished after the restore point');
      list(doubled, 'remained in the original queue', 'will exist in both');
      if (cancelled.length > 0)
        warn(
          `this restore reverses the cancellation of ${counted(cancelled.length, 'job')} (${oneLine(idsText(cancelled))}) in ${what}`,
        );
      const repeatedIds = [...(unknownJobs === 'run' ? unknownIds : []), ...refused, ...again, ...doubled];
      return { namespace, kind, name, as, jobs: { ...counts, unknownIds, repeatedIds } };
    }),
  );
}

export function endDryRun({ json }: { readonly json?: boolean }, origin: string, facts: object = {}): void {
  printLine(
    json === true
      ? JSON.stringify({ origin, dryRun: true, ...facts })
      : `this was a dry run with ${oneLine(origin)}, and nothing was changed`,
  );
}
