import { setImmediate } from 'node:timers/promises';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Datum, Operation, Operations, Result } from '../../../protocol/operations/operation.ts';
import {
  malformed,
  type OperationRequest,
  parseField,
  requestOf,
} from '../../operations/operation-request.ts';
import { conflictOf, MAX_PAGE_LENGTH, runOperation } from '../../operations/run-operation.ts';
import { CALLER_LEFT, runWhileConnected, type Waiter } from '../../operations/while-connected.ts';
import type { Steps } from '../conversions/conversions.ts';
import type { Reservation } from '../memory/memory-pool.ts';
import { awaitTurn, popRefusal, sourceOf, takenBytesOf, turnsOf } from '../memory/pop-memory.ts';
import type { Claim, RawResult } from '../memory/request-memory.ts';
import type { Form } from './content-types.ts';
import { emptyReply, errorReply, type Reply } from './http-reply.ts';
import { hasTimeout, type Request } from './http-request.ts';
import { proxyPrefix } from './proxy-prefix.ts';
import { METHODS, type Route } from './http-routes.ts';
import { type GivenFields, jsonName, RequestFields } from './request-fields.ts';
import { copiedValue, replyNow, replySteps, replyWeightOf } from './result-reply.ts';
import { limitsAfterCheck, type ReadPresent, SEEN, seenIn } from './seen-facts.ts';
import { waitForMemory } from './wait-for-memory.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/* The HTTP routes of a table of operations. */

/** Copying more takes milliseconds, especially if new memory is needed. */
const LARGE_BYTES = 256 << 10;

/** What only HTTP does for an operation, such as an `ETag`. */
export interface Refinement {
  /** Checks, adds or changes fields. */
  readonly before?: (request: Request, fields: GivenFields) => void;
  /** Lets a request say what its sender has seen: see `seen-facts.ts`. */
  readonly present?: ReadPresent;
  /** Changes the reply to a result. */
  readonly after?: (request: Request, result: Result, reply: Reply) => Reply;
}

/** One entry of an operation's `http`. */
export interface HttpAddress {
  readonly method: Route['method'];
  /** In Hono's notation. */
  readonly path: string;
  /** The fields in the path, with the number of their segment, and whether they take all further ones. */
  readonly parts: readonly { readonly name: string; readonly at: number; readonly isRest: boolean }[];
  /** Distinguishes this address from others with the same method and path. */
  readonly parameter: string | undefined;
  readonly segment: { readonly at: number; readonly text: string } | undefined;
}

const DEFAULT_PAGE_LENGTH = 100;

export function addressesOf({ http = [] }: Operation): HttpAddress[] {
  return [http].flat().map((declared) => {
    const [method, target, parameter] = declared.split(/[ ?]/) as [Route['method'], string, string?];
    const segments = target.slice(1).split('/');
    const parts = segments.flatMap((segment, at) => {
      const [, name, rest] = /^:(\w+)(\{.*\})?$/.exec(segment) ?? [];
      return name === undefined ? [] : [{ name, at, isRest: rest !== undefined }];
    });
    const at = segments.findIndex((segment) => segment.includes('='));
    const segment = at === -1 ? undefined : { at, text: segments[at]!.split('=')[1]! };
    return { method, path: target.replace(/=\w+/, ''), parts, parameter, segment };
  });
}

/** Returns the routes of all operations that have one. */
export function operationRoutes<Name extends string>(
  operations: Operations<Name>,
  refinements: Partial<Record<Name, Refinement>> = {},
): Route[] {
  const shared = new Map<string, { operation: Operation; address: HttpAddress; handle: Route['handle'] }[]>();
  for (const operation of Object.values<Operation>(operations))
    for (const address of addressesOf(operation)) {
      const handle = handlerOf(operation, address, refinements[operation.name as Name]);
      const title = `${address.method} ${address.path}`;
      shared.set(title, [...(shared.get(title) ?? []), { operation, address, handle }]);
    }
  const routes = [...shared.values()].map((all): Route => {
    const { operation, address, handle } = all[0]!;
    const choose: Route['handle'] = (request) => {
      const chosen =
        all.find(({ address: { parameter, segment } }) =>
          segment === undefined
            ? request.query.has(parameter ?? '')
            : request.segments[segment.at] === segment.text,
        ) ?? all.find(({ address: { parameter, segment } }) => (parameter ?? segment) === undefined);
      if (chosen !== undefined) return chosen.handle(request);
      const known = all.map((one) => one.address.segment?.text ?? one.address.parameter).join(', ');
      return errorReply(404, 'NOT_FOUND', `no such path; this resource supports ${known}`);
    };
    const { method, path } = address;
    const route = { method, path, right: operation.right, handle: all.length === 1 ? handle : choose };
    const renewal = all.find((one) => one.operation.renews === true)?.address;
    return renewal === undefined ? route : { ...route, renews: (url) => hasSegment(url, renewal) };
  });
  // The order is that of the header `Allow`.
  return routes.sort((a, b) => METHODS.indexOf(a.method) - METHODS.indexOf(b.method));
}

function hasSegment(url: string, { segment }: HttpAddress): boolean {
  return segment === undefined || url.split('?')[0]!.split('/')[segment.at + 1] === segment.text;
}

function handlerOf(operation: Operation, address: HttpAddress, refinement: Refinement = {}): Route['handle'] {
  const { method, parts, parameter } = address;
  const reader = new RequestFields(
    operation,
    parts.map(({ name }) => name),
  );
  const inPath = parts.map((part) => ({
    ...part,
    field: operation.takes.find(({ name }) => name === part.name)!,
  }));
  const besides = parameter === undefined ? ['format'] : ['format', parameter];
  const { present } = refinement;
  if (present !== undefined) besides.push(SEEN);
  const isList = operation.lists !== undefined && operation.takes.some(({ name }) => name === 'limit');
  return async (request) => {
    const { segments, query } = request;
    const fields: GivenFields = {};
    for (const { field, at, isRest } of inPath) {
      const text = isRest ? segments.slice(at).map(decoded).join('/') : decoded(segments[at]!);
      fields[field.name] = parseField(field, text, `the ${field.name} in the path`);
    }
    reader.addQuery(query, fields, besides);
    if (method !== 'GET') await reader.addBody(request, fields);
    if (isList && fields['whole'] !== true)
      fields['limit'] = Math.min(
        (fields['limit'] as number | undefined) ?? DEFAULT_PAGE_LENGTH,
        MAX_PAGE_LENGTH,
      );
    if (method !== 'GET') addCondition(request, operation, fields);
    refinement.before?.(request, fields);
    const asked = requestOf(operation, fields, 'http', (field) => `"${jsonName(field)}"`);
    const seen = present && seenIn(request);
    if (!seen) return answer(request, asked, 'json', refinement.after);
    const limits = await limitsAfterCheck(request, seen, asked.fields, present);
    return answer(request, { ...asked, fields: { ...asked.fields, ...limits } }, 'json', refinement.after);
  };
}

/** `If-Match` names a revision, and `If-None-Match: *` stands for revision 0. */
function addCondition({ incoming }: Request, operation: Operation, fields: GivenFields): void {
  const { 'if-match': match, 'if-none-match': none } = incoming.headers;
  if (match === undefined && none === undefined) return;
  if (!operation.takes.some(({ name }) => name === 'ifRevision')) {
    // Some clients send `If-Match: *` for "no condition", and some changes never replace anything anyway.
    const replacesNothing = operation.conflict !== undefined || operation.confirms === 'created';
    if ((match ?? '*') === '*' && (none === undefined || replacesNothing)) return;
    throw malformed(
      'If-Match and If-None-Match are supported only for map entries: remove the header from this request',
    );
  }
  if ('ifRevision' in fields)
    throw malformed('ifRevision is an alternative to If-Match and If-None-Match: send only one of them');
  const mustBeNew = none === '*' && match === undefined;
  const revision = none === undefined ? /^"(\d{1,15})"$/.exec(match!)?.[1] : undefined;
  if (revision === undefined && !mustBeNew)
    throw malformed(
      'a conditional write needs If-Match with the ETag of the entry, quotes included ("7"), or If-None-Match: *',
    );
  fields['ifRevision'] = Number(revision ?? 0);
}

export function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw malformed('the path is not percent-encoded UTF-8');
  }
}

/** The state of a request that is being answered. */
interface Answering extends Claim {
  readonly request: Request;
  readonly asked: OperationRequest;
  readonly form: Form;
  readonly after: Refinement['after'];
  /** See `sourceOf`. */
  readonly source: string | undefined;
  /** The latest reservation of a pop: see `nextTurn`. */
  turn: Reservation | null;
}

/** Executes a request, and replies in the form that it asks for, or in the `usual` one. */
export function answer(
  request: Request,
  asked: OperationRequest,
  usual: Form,
  after?: Refinement['after'],
): Promise<Reply> {
  const source = sourceOf(asked);
  if (source !== undefined && !hasTimeout(request.incoming))
    request.call.isAnswerDelayed = () => request.node[INTERNALS].isAwaitingTransfer;
  const answering = { request, asked, form: formOf(request, asked, usual), after, source, turn: null };
  if (source === undefined) return execute(answering);
  const isBlocking = 'waitMs' in asked.fields;
  // Without a leader, pops would wait for each other's timeouts.
  const needsTurn = isBlocking || (request.node.leader !== null && nextTurn(answering) !== null);
  return needsTurn ? popInTurn(answering) : execute(answering);
}

function nextTurn(answering: Answering): Reservation | null {
  const { request, asked, source } = answering;
  return (answering.turn = request.memory.pops.turn(
    source!,
    takenBytesOf(request.node, request.scope, asked),
  ));
}

/** A blocking pop has no turn yet. It gets one when it has been woken. */
async function popInTurn(answering: Answering): Promise<Reply> {
  const { request, turn } = answering;
  const { incoming, closing } = request;
  try {
    if (turn?.isWaiting === true) {
      const mayRun = await awaitTurn(turn, incoming.socket, request.maxMemoryWaitMs, closing);
      closing.throwIfAborted();
      if (!mayRun || request.loss?.aborted === true) throw popRefusal();
    }
    return await execute(answering);
  } finally {
    answering.turn?.release();
  }
}

async function execute(answering: Answering): Promise<Reply> {
  const { request, asked, form, source } = answering;
  const { operation, fields } = asked;
  const { memory, outgoing } = request;
  const stored = (fields['value'] ?? fields['values']) as Uint8Array | undefined;
  // A large value is converted, sent, checked and stored. The node does other work in between, or these steps add up.
  if (stored !== undefined && stored.length > LARGE_BYTES) await setImmediate();
  let result: Result | null;
  try {
    result = await ('waitMs' in fields
      ? waitFor(answering)
      : runOperation(request.client, asked, request.call));
  } catch (error) {
    if (source !== undefined && CordwoodError.is(error) && error.code === 'NOT_FOUND')
      memory.pops.note(source, 0);
    if (operation.conflictStatus === undefined || !CordwoodError.is(error) || error.code !== 'CONFLICT')
      throw error;
    return errorReply(operation.conflictStatus, error.code, error.message);
  }
  const bytes = result === null ? 0 : replyWeightOf(asked, result, form);
  if (source !== undefined) memory.pops.note(source, bytes);
  if (result === null) return emptyReply;
  if (memory.conversions.admitsNow(bytes)) {
    const reply = replyNow(asked, result, form);
    return completed(answering, result, reply instanceof Promise ? await reply : reply);
  }
  const raw = { kind: kindOf(answering), bytes, isCopy: copiedValue(asked, result, form) !== null };
  if (outgoing.destroyed && raw.kind === 'read')
    throw new CordwoodError('CONNECTION_LOST', 'the client disconnected');
  const steps = (): Steps<Reply> => replySteps(asked, result, form);
  const converting = memory.convert(raw, answering, steps, ({ body }) => body?.length ?? 0);
  const { reserved } = answering;
  if (outgoing.destroyed) reserved?.release();
  else if (reserved) outgoing.once('close', reserved.release);
  // `readAgain` is not awaited, so that this function does not keep the dropped result.
  return converting === null
    ? readAgain(answering, reserved!)
    : completed(answering, result, await converting);
}

function kindOf({ asked: { operation, fields }, source }: Answering): RawResult['kind'] {
  if (source !== undefined) return 'removed';
  return operation.right === 'read' && !('waitMs' in fields) ? 'read' : 'final';
}

async function readAgain(answering: Answering, reserved: Reservation): Promise<Reply> {
  const { outgoing, maxMemoryWaitMs } = answering.request;
  try {
    await waitForMemory(reserved.settled(), outgoing, maxMemoryWaitMs);
    const reply = await execute(answering);
    // The new result may have been too small to use the reservation.
    reserved.keep(reply.body?.length ?? 0);
    return reply;
  } catch (error) {
    reserved.release();
    throw error;
  }
}

function completed({ request, after }: Answering, result: Result, reply: Reply): Reply {
  const { next = null } = result;
  if (next !== null) reply = { ...reply, headers: { link: `<${linkAfter(next, request)}>; rel="next"` } };
  return after?.(request, result, reply) ?? reply;
}

/**
 * Runs a blocking operation. It ends when the client disconnects, so that no value is removed for a client
 * that has left.
 */
async function waitFor(answering: Answering): Promise<Result | null> {
  const { request, asked, source } = answering;
  const waitMs = Math.min(asked.fields['waitMs'] as number, request.maxWaitMs);
  const waiting = { ...asked, fields: { ...asked.fields, waitMs } };
  const { client, ownClient, incoming, call, closing, loss } = request;
  const endings = loss === null ? [closing] : [closing, loss];
  const { socket } = incoming;
  const maxMs = Math.max(waitMs, request.maxMemoryWaitMs);
  const turnsUntil: Waiter['turnsUntil'] = (signal) =>
    turnsOf({ socket, maxMs, nextTurn: () => nextTurn(answering) }, signal);
  const waiter = { socket, endings, ownClient, turnsUntil: source === undefined ? undefined : turnsUntil };
  const result = await runWhileConnected(client, waiting, call, waiter).catch((error: unknown) => {
    if (error !== CALLER_LEFT) throw error;
    return null;
  });
  if (result === null && asked.operation.empty === undefined) throw conflictOf(asked);
  return result;
}

function formOf(request: Request, { view }: OperationRequest, usual: Form): Form {
  const format = request.query.size === 0 ? null : request.query.get('format');
  if (format === null) return view.isJson === true ? 'json' : request.form(usual);
  if (format === 'json' || format === 'text') return format;
  throw malformed('format must be json or text');
}

/** The link is not relative, because programs append it to the node's address. */
function linkAfter(next: Datum, { incoming, segments, query, namespace }: Request): string {
  const more = new URLSearchParams(query);
  if (namespace !== undefined) more.set('namespace', namespace);
  more.set('after', typeof next === 'string' ? next : JSON.stringify(next));
  const prefix = proxyPrefix(incoming);
  // A client may send characters unencoded that would end the link.
  return `${prefix}/${segments.map((segment) => encodeURIComponent(decoded(segment))).join('/')}?${more.toString()}`;
}
