import { printLine } from '../../command-line/print.ts';
import type { JobId } from '../../operations/data-copy.ts';
import { counted, idsText, oneLine } from '../../util/text.ts';
import type { Item, JobAction, Verdict } from '../copy/copy-sender.ts';
import type { LaterQueue } from './job-trace.ts';
import type { PlanFacts, Selection } from './plan-facts.ts';
import { actionOf, mayRun, UNKNOWN } from './plan-jobs.ts';
import { hasWork } from './plan-runs.ts';
import { byLine, PlanSummary, type Topic } from './plan-summary.ts';

const ACTIONS: Readonly<Record<JobAction, string>> = {
  run: 'will run again',
  expire: 'will fail or be retried when the lease of the last attempt ends',
  fail: 'will be restored as failed',
  skip: 'will be skipped',
};

/** For each verdict under which a job may have run, the reason to print. */
const REASONS: readonly (readonly [Verdict, string])[] = [
  ['held', 'had been given to a worker that has not reported success'],
  ['doubted', 'reported success after other data was deleted too, so the handler may have done nothing'],
  ['unrecorded', 'may have finished since the backup'],
  ['substituted', 'may have run as a copy, or as a newer job with the same key'],
  ['refused', 'had a transaction that was refused or rolled back'],
  ['finished', 'finished after the restore point'],
];
const UNFINISHED: readonly Verdict[] = ['waiting', 'failed', 'cancelled', 'refused'];
/** The most keys to print. Fewer than for IDs, because keys are longer. */
const MOST_KEYS = 20;

export interface ShownPlan {
  /** For `--json`, with all job IDs. */
  readonly entries: object[];
  readonly summary: PlanSummary;
}

/** Where the plan of one item goes. */
interface Output extends Pick<PlanFacts, 'warn'> {
  /** The item, in words for people. */
  readonly what: string;
  readonly inform: (text: string) => void;
  readonly tally: (topic: Topic, count: number, example?: string) => void;
}

export function planToStderr(text: string): void {
  process.stderr.write(`cordwood: plan: ${text}\n`);
}

/** Prints what a command is about to do. `others` is the result of `planJobs`. */
export function showPlan(
  selections: readonly Selection[],
  others: readonly LaterQueue[],
  facts: PlanFacts,
  inform: (text: string) => void = planToStderr,
): ShownPlan {
  const summary = new PlanSummary();
  const hasSeveral = new Set([...selections, ...others].map(({ namespace }) => namespace)).size > 1;
  const outputFor = (namespace: string, noun: string, name: string): Output => ({
    what: oneLine(`the ${noun} ${name}${hasSeveral ? ` in the namespace ${namespace}` : ''}`),
    inform,
    warn: facts.warn,
    tally: (topic, count, example = name) =>
      summary.add(topic, count, hasSeveral ? `${namespace}/${example}` : example),
  });
  const entries: object[] = [];
  for (const { items, namespace } of selections) {
    showData(
      items.filter((item) => !hasWork(item)),
      inform,
    );
    for (const item of items) {
      const { as, copy, existing, kind, name, plan, runs } = item;
      const out = outputFor(namespace, copy.noun, as);
      const entry = { namespace, kind, name, as };
      if (facts.client !== null && existing !== 'kept') summary.addData(copy.noun);
      if (existing !== undefined) out.tally(existing, 1);
      if (existing === 'added')
        out.warn(
          `${out.what} is not empty, and ${copy.accumulates!}${facts.mode === 'merge' ? '. To leave it unchanged, use --only-missing instead of --merge' : ''}`,
        );
      if (runs !== undefined) entries.push({ ...entry, runs: showRuns(item, facts, out) });
      else if (plan === undefined) entries.push({ ...entry, existing });
      else
        entries.push({
          ...entry,
          jobs: showJobs(item, facts, out, summary),
          schedules: showSchedules(item, out),
        });
    }
  }
  for (const { copy, kind, later, name, namespace } of others) {
    showLater(later, facts, outputFor(namespace, copy.noun, name));
    const none = { unfinished: 0, finished: 0, present: 0, unknown: 0, unknownIds: [], repeatedIds: [] };
    const schedules = { repeated: [], overdue: [] };
    entries.push({ namespace, kind, name, as: name, jobs: { ...none, later, reusedKeys: [] }, schedules });
  }
  summary.hasWork = others.length > 0 || selections.some(({ items }) => items.some(hasWork));
  return { entries, summary };
}

function showData(items: readonly Item[], inform: Output['inform']): void {
  for (const [isKept, one, many] of [
    [true, 'exists, and is left unchanged', 'exist, and are left unchanged'],
    [false, 'is restored', 'are restored'],
  ] as const)
    for (const group of byLine(items.filter(({ existing }) => (existing === 'kept') === isKept))) {
      const { as, copy } = group[0]!;
      inform(
        group.length === 1
          ? `the ${copy.noun} ${oneLine(as)} ${one}`
          : `${counted(group.length, copy.noun)} ${many}`,
      );
    }
}

function list({ warn, what }: Output, noun: string, ids: readonly JobId[], text: string): void {
  if (ids.length > 0) warn(`${counted(ids.length, noun)} of ${what} ${text} (${oneLine(idsText(ids))})`);
}

function showCounts({ deleted = [] }: Item, noun: string, counts: Record<string, number>, out: Output): void {
  list(out, noun, deleted, 'cannot be restored from this restore point, and will be deleted');
  out.tally('deleted', deleted.length);
  const words = Object.entries(counts).map(([word, number]) => `${number} ${word}`);
  out.inform(`the ${noun}s of ${out.what}: ${words.join(', ')}`);
}

function showRuns(item: Item, { unknownJobs = 'run' }: PlanFacts, out: Output): object {
  const { finished, present, unknown } = item.runs!;
  const unknownIds = [...unknown];
  const counts = { finished: finished.length, present, unknown: unknownIds.length };
  showCounts(item, 'run', counts, out);
  const ignored = unknownJobs === 'run' ? '' : ', because --unknown-jobs does not apply to runs';
  list(
    out,
    'run',
    unknownIds,
    `may have executed steps that the restore point lacks, and will repeat such steps${ignored}`,
  );
  if (finished.length > 0)
    out.warn(
      oneLine(
        `this restore repeats the later steps of ${counted(finished.length, 'run')} of ${item.name} that ` +
          `ended since the restore point, such as ${idsText(finished.map((id) => JSON.stringify(id)))}`,
      ),
    );
  const repeatedIds = [...unknownIds, ...finished];
  out.tally('runs', repeatedIds.length);
  return { ...counts, deletedIds: item.deleted, unknownIds, repeatedIds };
}

function showJobs(item: Item, facts: PlanFacts, out: Output, summary: PlanSummary): object {
  const { cautions, later, verdicts } = item.plan!;
  const idsOf = (...wanted: Verdict[]): JobId[] => wanted.flatMap((verdict) => verdicts[verdict] ?? []);
  const copied = (verdict: Verdict): JobId[] => idsOf(verdict).filter((id) => actionOf(item, id) !== 'skip');
  const unknownIds = idsOf(...UNKNOWN);
  const counts = {
    unfinished: idsOf(...UNFINISHED).length,
    finished: idsOf('finished').length,
    present: idsOf('present').length,
    unknown: unknownIds.length,
  };
  showCounts(item, 'job', counts, out);
  summary.addJobs(counts);
  for (const [verdict, why] of REASONS)
    for (const action of Object.keys(ACTIONS) as JobAction[]) {
      if (action === 'skip' && !UNKNOWN.includes(verdict)) continue;
      const ids = idsOf(verdict).filter((id) => actionOf(item, id) === action);
      list(out, 'job', ids, `${why}, and ${ACTIONS[action]}`);
      out.tally(action, ids.length);
    }
  const [doubled, cancelled] = [copied('present'), copied('cancelled')];
  list(out, 'job', doubled, 'remained in the original queue, and will exist in both');
  if (cancelled.length > 0)
    out.warn(
      `this restore reverses the cancellation of ${counted(cancelled.length, 'job')} (${oneLine(idsText(cancelled))}) in ${out.what}`,
    );
  const reusedKeys = showReusedKeys(item, out);
  showLater(later ?? 0, facts, out);
  out.tally(
    'fail',
    idsOf('waiting', 'failed', 'cancelled').filter((id) => actionOf(item, id) === 'fail').length,
  );
  out.tally('doubled', doubled.length);
  out.tally('cancelled', cancelled.length);
  out.tally('blocked', item.jobs!.blocked?.size ?? 0);
  out.tally('cautions', cautions.length - Math.sign(item.jobs!.blocked?.size ?? 0));
  const mayHaveRun = [
    ...idsOf(...REASONS.map(([verdict]) => verdict)),
    ...doubled,
    ...reusedKeys.map(({ id }) => id),
  ];
  const repeatedIds = [...new Set(mayHaveRun)].filter((id) => mayRun(item, id));
  return { ...counts, deletedIds: item.deleted, unknownIds, repeatedIds, later, reusedKeys };
}

function showReusedKeys(item: Item, out: Output): { id: JobId; key: string }[] {
  const reused = Array.from(item.plan!.reusedKeys, ([id, key]) => ({ id, key })).filter(({ id }) =>
    mayRun(item, id),
  );
  const keys = oneLine(
    idsText(
      reused.slice(0, MOST_KEYS + 1).map(({ key }) => JSON.stringify(key)),
      MOST_KEYS,
    ),
  );
  const text = `will run, and may repeat the work of later jobs that used the same keys again: ${keys}`;
  list(
    out,
    'job',
    reused.map(({ id }) => id),
    text,
  );
  out.tally('reused', reused.length);
  return reused;
}

function showLater(later: number, { client }: PlanFacts, { tally, warn, what }: Output): void {
  if (later > 0 && client === null)
    warn(
      `${what} received ${counted(later, 'later job')} after the restore point, which the new cluster will not have`,
    );
  tally(client === null ? 'lost' : 'later', later);
}

function showSchedules({ as, plan }: Item, { tally, warn, what }: Output): object {
  for (const [topic, text] of [
    ['repeated', 'has fired since the restore point, and will fire again'],
    ['overdue', 'has become due since the restore point, and will fire immediately'],
  ] as const)
    for (const name of plan!.schedules[topic]) {
      warn(`the schedule ${oneLine(name)} of ${what} ${text}`);
      tally(topic, 1, as.endsWith(name) ? as : `${as}/${name}`);
    }
  return plan!.schedules;
}

export function printSummary(
  { json }: { readonly json?: boolean },
  plan: ShownPlan | null | undefined,
): void {
  if (json !== true) for (const line of plan?.summary.lines() ?? []) printLine(line);
}

export function endDryRun({ json }: { readonly json?: boolean }, origin: string, facts: object = {}): void {
  printLine(
    json === true
      ? JSON.stringify({ origin, dryRun: true, ...facts })
      : `this was a dry run with ${oneLine(origin)}, and nothing was changed`,
  );
}
