import type { Datum, Result } from '../../../protocol/operations/operation.ts';

const OUTCOMES: Readonly<Record<string, string>> = {
  lost: 'lease ended',
  excused: 'not counted',
  givenBack: 'given back',
};

/** Returns a job with its attempts as lines for people. `cell` keeps users' text on its line. */
export function describeJob(job: Result, cell: (datum: Datum | undefined) => string): string {
  const fact = (label: string, datum: Datum | undefined): string[] =>
    datum === undefined ? [] : [`${label} ${cell(datum)}`];
  const { id, state, key, group, pushedMs, dueMs, untilMs, reason, omittedAttempts } = job;
  const attempts = job['attempts'] as Result[];
  const isDone = state === 'done';
  const head = [
    `job ${cell(id)}`,
    cell(state),
    ...fact('key', key),
    ...fact('group', group),
    ...fact('pushed', dateOf(pushedMs)),
    ...fact('due', dateOf(state === 'delayed' ? untilMs : dueMs)),
  ];
  const details = [
    ...(isDone ? fact('result', job['result']) : fact('value', job['value'])),
    // A job from before attempts were recorded has only its last reason.
    ...(attempts.length === 0 ? fact('reason', reason) : []),
    ...(omittedAttempts === 0 ? [] : [`${cell(omittedAttempts)} more attempts are not kept`]),
    ...attempts.flatMap(({ outcome, startedMs, durationMs, worker, reason: why, lines }) => [
      [
        dateOf(startedMs) ?? '?',
        OUTCOMES[outcome as string] ?? cell(outcome),
        durationMs === undefined ? '' : `${cell(durationMs)} ms`,
        cell(worker),
        cell(why),
      ]
        .join('\t')
        .trimEnd(),
      ...(lines as string[]).map((line) => `  | ${cell(line)}`),
    ]),
  ];
  return [head.join('\t'), ...details].join('\n  ');
}

function dateOf(ms: Datum | undefined): string | undefined {
  return ms === undefined ? undefined : new Date(ms as number).toISOString();
}
