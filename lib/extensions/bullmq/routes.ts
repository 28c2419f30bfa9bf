import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { Status } from '../../../protocol/constants.ts';
import { machineError } from '../../machine/shared/answer-value.ts';
import { malformed } from '../../operations/operation-request.ts';
import { jsonReply } from '../../server/routes/http-reply.ts';
import type { Request } from '../../server/routes/http-request.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import { decoded } from '../../server/routes/operation-routes.ts';
import type { JobPage, JobRow, ShownJob } from './shown-jobs.ts';
import { BULL_OP, List, LISTS, Refusal, type StoredJob } from './state/calls.ts';
import { refuseParameter, refuseStray } from '../../server/routes/request-fields.ts';
import { changedSince, checkSeen, SEEN, seenIn } from '../../server/routes/seen-facts.ts';

const STATES: readonly string[] = LISTS.slice(0, List.schedulers);
const MAX_ROWS = 100;
const MAX_REASON_LENGTH = 300;
const LOG_LINES = 100;
const AS_NEW = { lifo: false, resetsMade: true, resetsStarted: true };

/** What somebody on call does to a queue of BullMQ, whose name includes its prefix. Programs use BullMQ itself. */
export function routes(): Route[] {
  return [
    route('GET', 'failed', async (request) => {
      const limit = Number(request.query.get('limit') ?? 100);
      if (!Number.isInteger(limit) || limit < 1)
        throw malformed('limit must be a whole number of at least 1');
      return { jobs: await send(request, 'failures', limit) };
    }),
    route('GET', 'jobs', listJobs, ['state', 'start', 'limit']),
    route('GET', 'jobs/:id', showJob, []),
    route('POST', 'pause', async (request) => send(request, 'pause', true).then(() => ({ paused: true }))),
    route('POST', 'resume', async (request) => send(request, 'pause', false).then(() => ({ paused: false }))),
    route('POST', 'failed/retry', async (request) => {
      const id = idIn(request.body);
      if ((await send(request, 'rerun', id, List.failed, AS_NEW)) === 0) return { retried: 1 };
      throw new CordwoodError('NOT_FOUND', `there is no failed job ${JSON.stringify(id)}`);
    }),
    route('DELETE', 'jobs/:id', discardJob, [SEEN]),
  ];
}

async function discardJob(request: Request): Promise<{ discarded: 1 }> {
  const id = decoded(request.segments[4]!);
  const seen = seenIn(request);
  const limits: unknown[] = [];
  if (seen !== null) {
    const list = (await send(request, 'state', id)) as List | null;
    checkSeen(seen, { state: list === null ? undefined : LISTS[list] });
    limits.push(false, list);
  }
  const answer = await send(request, 'remove', id, false, ...limits);
  if (answer === 1) return { discarded: 1 };
  if (answer === Refusal.wrongState) throw changedSince(`the job ${JSON.stringify(id)} has another state`);
  throw new CordwoodError(
    'CONFLICT',
    `the job ${JSON.stringify(id)} is locked by a worker or belongs to a job scheduler`,
  );
}

/** Jobs that have ended come newest first, and the others in the order in which they will run. */
async function listJobs(request: Request): Promise<JobPage> {
  const { query } = request;
  const list = STATES.indexOf(query.get('state') ?? 'wait');
  const [start, limit] = [Number(query.get('start') ?? 0), Number(query.get('limit') ?? 20)];
  if (list < 0) throw malformed(`state must be one of ${STATES.join(', ')}`);
  if (!Number.isSafeInteger(start) || start < 0)
    throw malformed('start must be a whole number of at least 0');
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_ROWS)
    throw malformed(`limit must be a whole number from 1 to ${MAX_ROWS}`);
  const hasEnded = list === List.failed || list === List.completed;
  const counts = (await send(request, 'counts', null)) as number[];
  const [ids] = (await send(request, 'ids', [list], start, start + limit - 1, hasEnded)) as [string[]];
  const jobs: JobRow[] = [];
  // One at a time, because each may have megabytes of data.
  for (const id of ids) {
    const job = (await send(request, 'job', id)) as StoredJob | null;
    if (job !== null) jobs.push(rowOf(job));
  }
  return { counts: Object.fromEntries(STATES.map((state, i) => [state, counts[i]!])), jobs };
}

async function showJob(request: Request): Promise<ShownJob> {
  const id = decoded(request.segments[4]!);
  const [job, list, [logs]] = (await Promise.all([
    send(request, 'job', id),
    send(request, 'state', id),
    send(request, 'logs', id, -LOG_LINES, -1, false, true),
  ])) as [StoredJob | null, List | null, [string[]]];
  if (job === null || list === null)
    throw new CordwoodError('NOT_FOUND', `there is no job ${JSON.stringify(id)}`);
  const { 2: data, 3: options, 11: result, 12: details } = job;
  const { progress, stacktrace, failedReason: reason } = details ?? {};
  return {
    ...rowOf(job),
    reason,
    state: LISTS[list],
    data,
    options,
    progress,
    result: result ?? undefined,
    stacktrace,
    logs,
  };
}

function rowOf({ 0: id, 1: name, 4: addedMs, 8: attempts, 10: finishedMs, 12: details }: StoredJob): JobRow {
  return {
    id,
    name,
    attempts,
    addedMs,
    finishedMs: finishedMs || undefined,
    reason: details?.failedReason?.slice(0, MAX_REASON_LENGTH),
  };
}

function idIn(body: Uint8Array): string {
  try {
    const { id } = JSON.parse(Buffer.from(body).toString()) as { id?: unknown };
    if (typeof id === 'string' || typeof id === 'number') return String(id);
  } catch {
    // The message below says what is expected.
  }
  throw malformed('the body must be JSON with a job ID: {"id":"17"}');
}

function route(
  method: Route['method'],
  path: string,
  answer: (request: Request) => Promise<object>,
  known = method === 'GET' ? ['limit'] : [],
): Route {
  return {
    method,
    path: `/v1/bullmq/:name/${path}`,
    right: method === 'GET' ? 'read' : 'write',
    reaches: 'data',
    handle: async (request) => {
      for (const name of request.query.keys())
        if (known.includes(name)) continue;
        else if (method !== 'GET') refuseParameter(name, known);
        else refuseStray(name, known, ['id', 'after']);
      return jsonReply(200, await answer(request));
    },
  };
}

async function send(
  { client, incoming, segments, call }: Request,
  name: string,
  ...inputs: unknown[]
): Promise<unknown> {
  const sent = encodeValue([BULL_OP, name, [decoded(segments[2]!), ...inputs]]);
  const { timeoutMs, idempotencyKey, signal, onCommand } = call;
  const isRead = incoming.method === 'GET' || incoming.method === 'HEAD' || name === 'state';
  if (!isRead) onCommand?.(sent);
  const { status, body } = await (isRead
    ? client.query(sent, { timeoutMs, signal })
    : client.command(sent, { timeoutMs, idempotencyKey, signal }));
  if (status !== Status.ok) throw machineError(status, body, 0, body.length);
  return decodeValue(body);
}
