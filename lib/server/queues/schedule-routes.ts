import { CordwoodError } from '../../../protocol/errors.ts';
import { recurrenceOf, ruleOf } from '../../machine/queues/operations.ts';
import { JsonFields } from '../http/bodies/http-json.ts';
import { beginningOf, listReply } from '../http/bodies/values-in-json.ts';
import { errorReply, jsonReply } from '../http/http-reply.ts';
import type { Route } from '../http/http-routes.ts';
import { decoded, nameOf } from '../http/path-and-query.ts';
import type { StoredQueues } from './queue-calls.ts';

type NewRoute = (
  method: Route['method'],
  path: string,
  right: 'read' | 'write',
  handle: Route['handle'],
) => Route;

/**
 * Recurring jobs over HTTP:
 *
 * ```
 * GET    /v1/queues/{name}/schedules              {"schedules":[{"name","nextMs","everyMs" or "cron","value"}]}
 * PUT    /v1/queues/{name}/schedules/{schedule}   {"everyMs" or "cron","tz","value"} → {"name","nextMs"}
 * DELETE /v1/queues/{name}/schedules/{schedule}   {"name","deleted":true}
 * ```
 */
export function scheduleRoutes(queues: StoredQueues, route: NewRoute): Route[] {
  return [
    route('GET', '/:name/schedules', 'read', async (request) => {
      const schedules = await queues.schedules(nameOf(request), request.call);
      const elements = schedules.map(({ name, nextMs, rule, value }) => {
        return [beginningOf({ name, nextMs, ...recurrenceOf(rule) }), value] as const;
      });
      return listReply('schedules', elements);
    }),
    route('PUT', '/:name/schedules/:schedule', 'write', async (request) => {
      const fields = await JsonFields.read(request.body, ['everyMs', 'cron', 'tz', 'value']);
      if (fields.has('everyMs') === fields.has('cron') || !fields.has('value'))
        throw new CordwoodError('MALFORMED', 'the body needs a "value", and either "everyMs" or "cron"');
      const when = fields.has('cron')
        ? { cron: fields.text('cron') }
        : { everyMs: fields.integer('everyMs') };
      const rule = ruleOf({ ...when, tz: fields.has('tz') ? fields.text('tz') : undefined });
      const name = decoded(request.segments[4]);
      const value = fields.value('value');
      return jsonReply(200, {
        name,
        nextMs: await queues.schedule(nameOf(request), name, rule, value, request.call),
      });
    }),
    route('DELETE', '/:name/schedules/:schedule', 'write', async (request) => {
      const name = decoded(request.segments[4]);
      const deleted = await queues.unschedule(nameOf(request), name, request.call);
      if (deleted) return jsonReply(200, { name, deleted });
      return errorReply(404, 'NOT_FOUND', `there is no schedule ${JSON.stringify(name)}`);
    }),
  ];
}
