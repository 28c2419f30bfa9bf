import { MAX_QUERY_WAIT_MS } from '../../../protocol/constants.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import { askAgain, whileWaiting } from '../../client/part-calls.ts';
import { malformed } from '../../operations/operation-request.ts';
import { type RunOptions, sendOperation } from '../../operations/run-operation.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { jobFailed, Queues, resultLost } from './operations.ts';
import { nextTimeOf, ruleOf, type SentRule } from './recurrence/recurrence.ts';

/** With `waitMs`, the answer waits until the job is done or has failed permanently. */
export async function job(
  client: Client,
  { waitMs = 0, ...fields }: Fields,
  call: RunOptions,
): Promise<Result> {
  const untilMs = systemRuntime.now() + (waitMs as number);
  for (;;) {
    const found = (await sendOperation(client, Queues.job, fields, call))!;
    const leftMs = Math.min(Math.ceil(untilMs - systemRuntime.now()), MAX_QUERY_WAIT_MS);
    if (found['state'] === 'done' || found['state'] === 'failed' || leftMs <= 0) return found;
    const news = await sendOperation(
      client,
      Queues.job,
      { ...fields, waitMs: leftMs },
      whileWaiting(leftMs, call.signal),
    ).catch(askAgain);
    // `done` is final, even if the answering node is behind.
    if (news?.['state'] === 'done') return news;
  }
}

export async function result(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  const found = await job(client, fields, call);
  if (found['state'] === 'failed') throw jobFailed(found);
  if (found['state'] === 'done' && found['reason'] !== undefined) throw resultLost(found);
  return found['state'] === 'done' ? { value: found['result'] } : null;
}

export async function schedule(client: Client, fields: Fields, call: RunOptions): Promise<Result> {
  if ('cron' in fields === 'everyMs' in fields)
    throw malformed('a schedule needs either --every or --cron (over HTTP: "everyMs" or "cron")');
  let rule: SentRule;
  try {
    rule = ruleOf(fields);
  } catch (error) {
    throw malformed((error as Error).message);
  }
  const { nextMs } = (await sendOperation(client, Queues.schedule, { ...fields, rule }, call))!;
  return { nextMs: nextTimeOf(rule, nextMs as number | null) };
}
