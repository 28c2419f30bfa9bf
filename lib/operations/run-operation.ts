import { ByteWriter } from '../../protocol/byte-writer.ts';
import { Status } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { isOneField } from '../../protocol/operations/fields.ts';
import {
  afterOf,
  type Datum,
  type Fields,
  hasCursor,
  type Operation,
  type Result,
} from '../../protocol/operations/operation.ts';
import type { Answer } from '../client/client-core.ts';
import type { Client } from '../client/client.ts';
import { runSteps } from '../client/part-calls.ts';
import { machineError } from '../machine/shared/answer-value.ts';
import { AS_BYTES, asRecord, readAnswer, writeRequest } from '../machine/shared/operation-codec.ts';
import { dataTypeOf } from './data-type.ts';
import type { OperationRequest } from './operation-request.ts';
import type { NamedCommand, RunOptions } from './run-options.ts';

export type { NamedCommand, RunOptions };

type Asked = Pick<OperationRequest, 'operation' | 'fields' | 'idempotencyKey'>;

/** The longest page. So many names never fill an answer, so a shorter page is the last one. */
export const MAX_PAGE_LENGTH = 1000;
/** The longest page of a list that says by itself whether more follows. */
const MAX_CURSOR_PAGE_LENGTH = 10_000;

/**
 * Carries out an operation for any API. Values stay bytes. The first command is sent before this returns, so requests
 * keep their order. A list is answered with one page, and with `next`: the `after` of the next page, or null.
 *
 * @returns null if there was nothing to take, also after waiting; `emptyText` says so in words
 * @throws CordwoodError `NOT_FOUND` and `CONFLICT` with the sentence of the table, and the errors of the client
 */
export async function runOperation(client: Client, asked: Asked, given: RunOptions): Promise<Result | null> {
  const { operation, fields, idempotencyKey } = asked;
  const call = idempotencyKey === undefined ? given : { ...given, idempotencyKey };
  if (operation.run !== undefined)
    return runSteps(operation, fields, call, (...step) => sendOperation(client, ...step));
  const run = dataTypeOf(operation)?.runs?.[operation.name];
  return run === undefined ? sendOperation(client, operation, fields, call) : run(client, fields, call);
}

/** Like `runOperation`, but yields all pages of a list, up to the request's `limit`. Other results are one page. */
export async function* eachPage(
  client: Client,
  asked: Asked,
  call: RunOptions,
): AsyncGenerator<Result | null, void, undefined> {
  const { operation, fields } = asked;
  if (operation.pagedBy === undefined) {
    yield await runOperation(client, asked, call);
    return;
  }
  let { after, limit = Infinity } = fields as { after?: Datum | undefined; limit?: number };
  // A cursor can become invalid between two pages.
  const defaults = hasCursor(operation) ? { whole: true } : {};
  while (after !== null) {
    const page = (await runOperation(
      client,
      { operation, fields: { ...defaults, ...fields, after, limit } },
      call,
    ))!;
    yield page;
    limit -= itemsOf(operation, page).length;
    after = limit > 0 ? page['next'] : null;
  }
}

/** Like `runOperation`, but with all pages of a list in one result. */
export async function runWhole(client: Client, asked: Asked, call: RunOptions): Promise<Result | null> {
  const { operation } = asked;
  if (operation.pagedBy === undefined) return runOperation(client, asked, call);
  const pages: Result[] = [];
  for await (const page of eachPage(client, asked, call)) pages.push(page!);
  return { ...pages.at(-1), [operation.lists!]: pages.flatMap((page) => itemsOf(operation, page)) };
}

/** Returns the items of a result that is a list. */
export function itemsOf({ lists }: Operation, result: Result): readonly Datum[] {
  return result[lists!] as readonly Datum[];
}

/** Says that there was nothing to take. */
export function emptyText({ operation, fields }: Asked): string {
  return sentence(operation.empty ?? 'there is nothing to return', fields);
}

function sentence(template: string, fields: Fields): string {
  return template.replace(/\{(\w+)\}/g, (_, name: string) => JSON.stringify(fields[name]));
}

/** A client copies a body before its call returns, so one buffer is enough. */
let out = new ByteWriter(1024);
const MAX_KEPT_BYTES = 1 << 20;

function bodyOf(operation: Operation, fields: Fields): Uint8Array {
  if (out.buffer.length > MAX_KEPT_BYTES) out = new ByteWriter(1024);
  out.clear();
  writeRequest(out, operation, fields, AS_BYTES);
  return out.buffer.subarray(0, out.position);
}

/** Sends the one command or query that the table describes. */
export async function sendOperation(
  client: Client,
  operation: Operation,
  given: Fields,
  call: RunOptions,
): Promise<Result | null> {
  const { right, pagedBy } = operation;
  const limit = Math.min(
    (given['limit'] as number | undefined) ?? Infinity,
    hasCursor(operation) ? MAX_CURSOR_PAGE_LENGTH : MAX_PAGE_LENGTH,
  );
  const fields = pagedBy === undefined ? given : { ...given, limit };
  const body = bodyOf(operation, fields);
  const waitMs = right === 'write' ? (fields['waitMs'] as number | undefined) : undefined;
  const { send = sendBody } = dataTypeOf(operation) ?? {};
  const answer: Answer & { readonly adds?: Result } = await send(client, operation, body, call, waitMs);
  const result = resultOf(operation, fields, answer);
  if (result === null) return null;
  if (pagedBy !== undefined && !hasCursor(operation)) {
    const items = itemsOf(operation, result);
    const last = (isOneField(operation.answers!) ? items.length === limit : result['more'] === true)
      ? items.at(-1)
      : undefined;
    delete result['more'];
    result['next'] = last === undefined ? null : afterOf(operation, last);
  }
  return Object.assign(result, answer.adds);
}

/** Sends the encoded command or query of an operation to the machine. */
export function sendBody(
  client: Client,
  operation: Operation,
  body: Uint8Array,
  call: RunOptions,
  waitMs?: number,
): Promise<Answer> {
  // A machine that has only commands of its own would take these bytes for one of them.
  const fault = client.whyNot(operation.table.keeps);
  if (fault !== null) throw fault;
  const { timeoutMs, idempotencyKey, signal, level, onCommand } = call;
  if (operation.right === 'read') return client.query(body, { timeoutMs, signal, level });
  onCommand?.(body);
  return client.command(body, { timeoutMs, idempotencyKey, signal, waitMs });
}

const FALSE = 0xc2;

/** Reads an answer as the table describes it. */
export function resultOf(
  operation: Operation,
  fields: Fields,
  answer: Answer,
): Record<string, Datum | undefined> | null {
  const { answers, confirms, unless, notFound, conflict, empty } = operation;
  const { body } = answer;
  const shape = answers !== undefined && isOneField(answers) ? answers : null;
  const isNo =
    answer.status === Status.ok && notFound !== undefined && shape?.type === 'flag' && body[0] === FALSE;
  const status = isNo ? Status.notFound : answer.status;
  if (status === Status.ok) {
    const result = asRecord(operation, answers && readAnswer(answers, body, 0, body.length, AS_BYTES));
    if (confirms !== undefined) result[confirms] = true;
    return result;
  }
  if (unless !== undefined && status === Status[unless]) return { [confirms!]: false };
  if (status === Status.empty && empty !== undefined) return null;
  if (status === Status.notFound && notFound !== undefined)
    throw new CordwoodError('NOT_FOUND', sentence(notFound, fields));
  if (status === Status.conflict && conflict !== undefined)
    throw new CordwoodError('CONFLICT', sentence(conflict, fields));
  throw machineError(status, body, 0, body.length);
}

/** Returns the error of an operation that gave up waiting for what others hold. */
export function conflictOf({ operation, fields }: Asked): CordwoodError {
  return new CordwoodError('CONFLICT', sentence(operation.conflict!, fields));
}
