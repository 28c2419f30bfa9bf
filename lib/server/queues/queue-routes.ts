import { QueueOp } from '../../../protocol/machines/queues.ts';
import type { QueueSettings } from '../../machine/queues/operations.ts';
import { SETTINGS } from '../../machine/queues/queue-settings.ts';
import { JsonFields } from '../http/bodies/http-json.ts';
import { arrayItems } from '../../operations/encoded-value.ts';
import { malformed } from '../../operations/operation-request.ts';
import { beginningOf, listReply, objectInJson } from '../http/bodies/values-in-json.ts';
import { wholeValue } from '../http/bodies/value-in-body.ts';
import { errorReply, jsonReply, lineReply, type Reply } from '../http/http-reply.ts';
import { JSON_TYPE } from '../http/content-types.ts';
import type { Request } from '../http/http-request.ts';
import type { Route } from '../http/http-routes.ts';
import { decoded, limitOf, nameOf, refuseMisspelt } from '../http/path-and-query.ts';
import { whileConnected } from '../http/while-connected.ts';
import type { MachineRoutes } from '../http/machine-routes.ts';
import { type QueueSource, StoredQueues } from './queue-calls.ts';
import { scheduleRoutes } from './schedule-routes.ts';

/** The actions of a worker on its job: the operation, and the field that it takes. */
const ACTIONS: Readonly<Record<string, readonly [op: QueueOp, field?: 'leaseMs' | 'delayMs' | 'reason']>> = {
  ack: [QueueOp.ack],
  extend: [QueueOp.extend, 'leaseMs'],
  back: [QueueOp.giveBack, 'delayMs'],
  fail: [QueueOp.fail, 'reason'],
};
const NO_JOB: Reply = { status: 204 };
const SETTING_NAMES: readonly string[] = SETTINGS.map(([name]) => name);

/**
 * Queues over HTTP. Names are percent-encoded.
 *
 * ```
 * GET    /v1/queues?prefix=&after=&limit=   {"queues":[{"name","waiting","delayed","taken","failed"}],"next"}
 * GET    /v1/queues/{name}                  the same for one, with its "settings"
 * PUT    /v1/queues/{name}                  {"leaseMs","maxTries","backoffMs","maxBackoffMs","maxJobs","maxTaken"}
 * DELETE /v1/queues/{name}                  {"dropped":true}
 * POST   /v1/queues/{name}/push             {"value" or "values","delayMs","key"} → {"id"}
 * POST   /v1/queues/{name}/take             {"waitMs","leaseMs"} → {"id","token","tries","leaseMs","value"}, 204
 * POST   /v1/queues/{name}/jobs/{id}/ack    {"token"}; also extend, back and fail
 * DELETE /v1/queues/{name}/jobs/{id}        {"discarded":1}
 * GET    /v1/queues/{name}/failed?after=&limit=   {"jobs":[{"id","tries","failedMs","reason","value"}],"next"}
 * POST   /v1/queues/{name}/failed/retry     {"id"} or nothing → {"retried"}
 * DELETE /v1/queues/{name}/failed           {"discarded"}
 * ```
 */
export const queueRoutes: MachineRoutes = {
  machine: 'stack',
  keeps: 'queues',
  examples: (address) => [
    `curl http://${address}/v1/queues/mail/push -d '{"value":1}'   add a job`,
    `curl -X POST http://${address}/v1/queues/mail/take               take it`,
  ],
  routes: (client) => routesOf(client),
};

function routesOf(client: QueueSource): Route[] {
  const queues = new StoredQueues(client);
  const route = (
    method: Route['method'],
    path: string,
    right: 'read' | 'write',
    handle: Route['handle'],
  ): Route => ({ method, path: `/v1/queues${path}`, right, handle });
  return [
    route('GET', '', 'read', (request) => list(queues, request)),
    route('GET', '/:name', 'read', async (request) => {
      const status = await queues.status(nameOf(request), request.call);
      return status === undefined ? noQueue(request) : jsonReply(200, status);
    }),
    route('PUT', '/:name', 'write', async (request) => {
      const fields = await JsonFields.read(request.body, SETTING_NAMES);
      const given = SETTING_NAMES.filter((name) => fields.has(name));
      const settings: QueueSettings = Object.fromEntries(given.map((name) => [name, fields.integer(name)]));
      await queues.set(nameOf(request), settings, request.call);
      return jsonReply(200, { name: nameOf(request), ...settings });
    }),
    route('DELETE', '/:name', 'write', async (request) => {
      const dropped = await queues.drop(nameOf(request), request.call);
      return dropped ? jsonReply(200, { name: nameOf(request), dropped }) : noQueue(request);
    }),
    route('POST', '/:name/push', 'write', (request) => push(queues, request)),
    route('POST', '/:name/take', 'write', (request) => take(queues, request)),
    route('POST', '/:name/jobs/:id/:action', 'write', (request) => settle(queues, request)),
    route('DELETE', '/:name/jobs/:id', 'write', async (request) => {
      const discarded = await queues.move(QueueOp.discard, nameOf(request), idOf(request), request.call);
      return jsonReply(200, { discarded });
    }),
    route('GET', '/:name/failed', 'read', (request) => listFailed(queues, request)),
    route('POST', '/:name/failed/retry', 'write', async (request) => {
      const fields = request.body.length === 0 ? null : await JsonFields.read(request.body, ['id']);
      const id = fields?.has('id') === true ? fields.integer('id') : undefined;
      const retried = await queues.move(QueueOp.retry, nameOf(request), id, request.call);
      return jsonReply(200, { retried });
    }),
    route('DELETE', '/:name/failed', 'write', async (request) => {
      const discarded = await queues.move(QueueOp.discard, nameOf(request), undefined, request.call);
      return jsonReply(200, { discarded });
    }),
    ...scheduleRoutes(queues, route),
  ];
}

async function push(queues: StoredQueues, request: Request): Promise<Reply> {
  const { body, call, query } = request;
  const queue = nameOf(request);
  refuseMisspelt(query, ['delayMs', 'key']);
  const delay = query.has('delayMs') ? integerOf(query.get('delayMs')!, 'delayMs') : undefined;
  const whole = wholeValue(request);
  let id: number;
  if (whole === null) {
    const fields = await JsonFields.read(body, ['value', 'values', 'delayMs', 'key'], true);
    const delayMs = fields.has('delayMs') ? fields.integer('delayMs') : delay;
    if (fields.has('value') === fields.has('values'))
      throw malformed('the body needs either "value" or a list of "values"');
    if (fields.has('values')) {
      if (fields.has('key') || query.has('key')) throw malformed('only a single "value" can have a "key"');
      const items = arrayItems(fields.values('values'));
      const [values, count] = [Buffer.concat(items), items.length];
      const first = await queues.pushMany(queue, values, count, delayMs, call);
      return jsonReply(200, { ids: Array.from({ length: count }, (_, i) => first + i) });
    }
    const key = fields.has('key') ? fields.text('key') : (query.get('key') ?? undefined);
    id = await queues.push(queue, fields.value('value'), delayMs, key, call);
  } else id = await queues.push(queue, whole, delay, query.get('key') ?? undefined, call);
  return lineReply(200, request.form('json'), id, { id });
}

async function take(queues: StoredQueues, request: Request): Promise<Reply> {
  const { body, call, maxWaitMs } = request;
  const fields = body.length === 0 ? null : await JsonFields.read(body, ['waitMs', 'leaseMs']);
  const leaseMs = fields?.has('leaseMs') === true ? fields.integer('leaseMs') : undefined;
  const waitMs = fields?.has('waitMs') === true ? fields.integer('waitMs') : undefined;
  const job = await (waitMs === undefined
    ? queues.take(nameOf(request), leaseMs, call)
    : whileConnected(request, (signal) =>
        queues.take(nameOf(request), leaseMs, { ...call, waitMs: Math.min(waitMs, maxWaitMs), signal }),
      ));
  if (job === undefined || job === null) return NO_JOB;
  const { value, ...facts } = job;
  return { status: 200, type: JSON_TYPE, body: await objectInJson([beginningOf(facts), value], '\n') };
}

async function settle(queues: StoredQueues, request: Request): Promise<Reply> {
  const name = request.segments[5]!;
  const action = Object.hasOwn(ACTIONS, name) ? ACTIONS[name] : undefined;
  if (action === undefined) return errorReply(404, 'NOT_FOUND', 'a job takes ack, extend, back and fail');
  const [op, field] = action;
  const fields = await JsonFields.read(request.body, field === undefined ? ['token'] : ['token', field]);
  const given =
    field === undefined || !fields.has(field)
      ? undefined
      : field === 'reason'
        ? fields.text(field)
        : fields.integer(field);
  const token = fields.integer('token');
  const next = await queues.settle(op, nameOf(request), idOf(request), token, given, request.call);
  const more = op === QueueOp.extend ? { leaseMs: next } : op === QueueOp.fail ? { retryMs: next } : {};
  return jsonReply(200, { id: idOf(request), ...more });
}

async function list(queues: StoredQueues, { call, query }: Request): Promise<Reply> {
  const { more, elements } = await queues.queues(
    query.get('prefix') ?? '',
    query.get('after'),
    limitOf(query),
    call,
  );
  return jsonReply(200, { queues: elements, next: more ? (elements.at(-1)?.name ?? null) : null });
}

async function listFailed(queues: StoredQueues, request: Request): Promise<Reply> {
  const { call, query } = request;
  const after = query.has('after') ? integerOf(query.get('after')!, 'after') : undefined;
  const { more, elements } = await queues.failed(nameOf(request), after, limitOf(query), call);
  const heads = elements.map(({ value, ...job }) => [beginningOf(job), value] as const);
  return listReply('jobs', heads, { tail: { next: more ? (elements.at(-1)?.id ?? null) : null } });
}

function integerOf(text: string, name: string): number {
  const value = /^\d{1,15}$/.test(text) ? Number(text) : 0;
  if (value >= 1) return value;
  throw malformed(`${name} must be a whole number from 1`);
}

function idOf(request: Request): number {
  return integerOf(decoded(request.segments[4]), 'the number of a job');
}

function noQueue(request: Request): Reply {
  return errorReply(404, 'NOT_FOUND', `there is no queue ${JSON.stringify(nameOf(request))}`);
}
