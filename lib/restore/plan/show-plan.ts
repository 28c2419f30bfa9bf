import { printLine } from '../../command-line/print.ts';
import type { JobId } from '../../operations/data-copy.ts';
import { counted, oneLine } from '../../util/text.ts';
import type { PlanFacts, Selection } from './plan-jobs.ts';

/** Scripts often read the output into a buffer of 1 MiB. */
const MOST_IDS = 2000;
const ACTIONS = { run: 'will run again', fail: 'will be restored as failed', skip: 'will be skipped' };

export function idsText(ids: readonly JobId[], most: number = MOST_IDS): string {
  return `${ids.slice(0, most).join(', ')}${ids.length > most ? ', …' : ''}`;
}

export function planToStderr(text: string): void {
  process.stderr.write(`cordwood: plan: ${text}\n`);
}

/** Prints what a command is about to do, and returns the same for `--json`, which has all job IDs. */
export function showPlan(
  selections: readonly Selection[],
  { mode, repeats, unknownJobs = 'run', warn }: PlanFacts,
  inform: (text: string) => void = planToStderr,
): object[] {
  return selections.flatMap(({ items, namespace }) =>
    items.map(({ as, copy, existing, kind, name, plan }) => {
      const what = oneLine(
        `the ${copy.noun} ${as}${selections.length > 1 ? ` in the namespace ${namespace}` : ''}`,
      );
      if (existing === 'added')
        warn(
          `${what} is not empty, and ${copy.accumulates!}${mode === 'merge' ? '. To leave it unchanged, use --only-missing instead of --merge' : ''}`,
        );
      if (plan === undefined) {
        inform(`${what} ${existing === 'kept' ? 'exists, and is left unchanged' : 'is restored'}`);
        return { namespace, kind, name, as, existing };
      }
      const { cancelled, failed, finished, held, present, refused, unrecorded, waiting } = plan;
      const unknownIds = [...held, ...unrecorded];
      const counts = {
        unfinished: waiting.length + failed.length + cancelled.length + refused.length,
        finished: finished.length,
        present: present.length,
        unknown: unknownIds.length,
      };
      inform(
        `the jobs of ${what}: ${Object.entries(counts)
          .map(([word, count]) => `${count} ${word}`)
          .join(', ')}`,
      );
      const list = (ids: readonly JobId[], why: string, action = ACTIONS.run): void => {
        if (ids.length > 0)
          warn(`${counted(ids.length, 'job')} of ${what} ${why}, and ${action} (${oneLine(idsText(ids))})`);
      };
      list(held, 'had been given to a worker that has not reported success', ACTIONS[unknownJobs]);
      list(unrecorded, 'may have finished since the backup', ACTIONS[unknownJobs]);
      list(refused, 'had a transaction that was refused or rolled back');
      list(repeats ? finished : [], 'finished after the restore point');
      if (cancelled.length > 0)
        warn(
          `this restore reverses the cancellation of ${counted(cancelled.length, 'job')} (${oneLine(idsText(cancelled))}) in ${what}`,
        );
      const repeatedIds = [
        ...(unknownJobs === 'run' ? unknownIds : []),
        ...refused,
        ...(repeats ? finished : []),
      ];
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
