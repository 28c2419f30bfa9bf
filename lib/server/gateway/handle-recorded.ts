import { CordwoodError } from '../../../protocol/errors.ts';
import type { Pass } from '../access/pass.ts';
import { errorReply, failureReply, RefusedRequest, type Reply } from '../http/http-reply.ts';
import type { Request } from '../http/http-request.ts';
import { type Route, titleOf } from '../http/http-routes.ts';
import { recordAdminReply } from '../audit/audited-admin.ts';
import { NOT_RECORDED } from '../audit/audit-log.ts';
import { commandOf } from '../audit/named-command.ts';
import { refuseWithout } from '../access/http-login.ts';
import { REVOKED } from '../access/refusal.ts';

/** Carries out an HTTP request, and records it if it belongs in the audit log. */
export async function handleRecorded(route: Route, request: Request, pass: Pass): Promise<Reply> {
  const { actor, audit } = pass;
  if (audit === null) return handleWhileAllowed(route, request, pass);
  if (route.right === 'write' && audit.writes) {
    request.call.onCommand = (body) => {
      const command = commandOf(body, 0, body.length);
      if (command !== null)
        audit.count({ actor, action: command.action, target: command.target, outcome: 'ok' }, 1);
    };
    return handleWhileAllowed(route, request, pass);
  }
  if (route.right !== 'admin' && route.right !== 'backup') return handleWhileAllowed(route, request, pass);
  if (audit.isClosed) throw new CordwoodError('DISK_FULL', NOT_RECORDED);
  const action = route.right === 'backup' ? 'backup' : `admin.${route.path.split('/').at(-1)}`;
  let reply: Reply;
  try {
    reply = await handleWhileAllowed(route, request, pass);
  } catch (error) {
    reply = failureReply(error);
  }
  recordAdminReply(audit, actor, action, request.body, reply);
  return reply;
}

/**
 * Carries out an HTTP request for as long as its caller has the right to it. If the caller loses the right in the
 * meantime, it still gets the answer to a change that has begun, because a value that it has popped exists nowhere else.
 * A request that waits is given up, and data that was read is not sent. Either answer is the last one of the connection.
 */
async function handleWhileAllowed(route: Route, request: Request, pass: Pass): Promise<Reply> {
  const { right } = route;
  if (right === null || pass.isOpen) return route.handle(request);
  const { now, late } = pass.lossOf(right);
  request.loss = now;
  request.call.signal = late;
  const refusal = (): Reply =>
    refuseWithout(pass, right, titleOf(route)) ?? errorReply(401, REVOKED.code, REVOKED.message);
  let reply: Reply;
  try {
    reply = await route.handle(request);
  } catch (error) {
    if (!now.aborted || !CordwoodError.is(error) || error.code !== 'ABORTED') throw error;
    if (error.outcome === 'not_applied') throw new RefusedRequest(asLast(refusal()));
    const message = `the right "${right}" was taken away before the answer came`;
    throw new CordwoodError('OUTCOME_UNKNOWN', message);
  }
  if (!now.aborted) return reply;
  const isChange = right !== 'read' && route.method !== 'GET';
  if (isChange) return asLast(reply);
  reply.stream?.close();
  return asLast(refusal());
}

function asLast(reply: Reply): Reply {
  return { ...reply, headers: { ...reply.headers, connection: 'close' } };
}
