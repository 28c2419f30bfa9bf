import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Operation, View } from '../../../protocol/operations/operation.ts';
import { MAX_STACK_NAME_BYTES, Stacks } from './operations.ts';
import { textValue, utf8Of } from '../../operations/encoded-value.ts';
import { malformed, requestOf, viewWith } from '../../operations/operation-request.ts';
import type { Request } from '../../server/routes/http-request.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import { answer, operationRoutes, type Refinement } from '../../server/routes/operation-routes.ts';
import { type GivenFields, RequestFields } from '../../server/routes/request-fields.ts';

/** A million small values fit into one answer of the cluster, but writing them as JSON would take the node 0.2 s. */
const MAX_POPPED = 100_000;
const COMMA = 0x2c;

export function routes(): Route[] {
  return [
    plainRoute('/sCreate', Stacks.create, { shows: 'name created', text: '{name}' }, created),
    plainRoute('/sId', Stacks.exists, { text: '{name}' }, ({ body }, { exists }, reply) => {
      if (exists === true) return reply;
      throw new CordwoodError(
        'NOT_FOUND',
        `stack ${JSON.stringify(utf8Of(withoutMark(body)))} does not exist`,
      );
    }),
    plainRoute('/sPush', Stacks.push),
    plainRoute('/sPop', Stacks.pop),
    plainRoute('/sTop', Stacks.top),
    plainRoute('/sSize', Stacks.size),
    ...operationRoutes(Stacks, {
      ...Object.fromEntries(Object.keys(Stacks).map((name) => [name, { before: check }])),
      drop: {
        before: check,
        present: async ({ name }, { read }) => ({ facts: await read(Stacks.size, { name }) }),
      },
      create: {
        before: (request, fields) => {
          // After `curl -T FILE`, a 201 would suggest that the file was stored.
          if (request.body.length > 0)
            throw malformed('PUT takes no body: values go to POST /v1/stacks/NAME/push');
          check(request, fields);
        },
        after: created,
      },
    }),
  ];
}

const created: NonNullable<Refinement['after']> = (_request, result, reply) =>
  result['created'] === true ? { ...reply, status: 201 } : reply;

/** Refuses an invalid name here, before it causes the cluster any work. */
function check(_request: Request, fields: GivenFields): void {
  const { name, count } = fields as { name?: string; count?: number };
  if (name === '') throw malformed('the name of the stack is missing');
  if (name !== undefined && Buffer.byteLength(name) > MAX_STACK_NAME_BYTES)
    throw malformed(`the name of the stack is longer than ${MAX_STACK_NAME_BYTES} bytes`);
  if (count !== undefined) fields['count'] = Math.min(count, MAX_POPPED);
}

/**
 * A command of the original stack server: a POST whose body is the stack's name. For a push, a comma follows, and
 * everything after it is the value, unchanged.
 */
function plainRoute(path: string, operation: Operation, own: View = {}, after?: Refinement['after']): Route {
  const reader = new RequestFields(operation, ['name', 'value', 'values']);
  const usual = viewWith(operation, own);
  return {
    method: 'POST',
    path,
    right: operation.right,
    handle: (request) => {
      const body = withoutMark(request.body);
      refuseJson(request, body);
      const end = operation === Stacks.push ? body.indexOf(COMMA) : body.length;
      if (end === -1) throw malformed('sPush takes NAME,VALUE: the comma is missing');
      const name = asBuffer(body).toString(undefined, 0, end);
      // Invalid bytes are decoded as U+FFFD.
      if (name.includes('\ufffd') && !isUtf8(body.subarray(0, end)))
        throw malformed('the name of the stack is not UTF-8');
      const fields: GivenFields = { name };
      if (operation === Stacks.push) fields['value'] = textValue(body.subarray(end + 1));
      reader.addQuery(request.query, fields, ['format']);
      check(request, fields);
      const asked = requestOf(operation, fields, 'http');
      const view = asked.operation === operation ? usual : viewWith(asked.operation, own);
      return answer(request, { operation: asked.operation, fields: asked.fields, view }, 'text', after);
    },
  };
}

/** Editors on Windows begin a file with a byte order mark, and `curl -d @FILE` sends it. */
function withoutMark(body: Uint8Array): Uint8Array {
  return body[0] === 0xef && body[1] === 0xbb && body[2] === 0xbf ? body.subarray(3) : body;
}

/**
 * Refuses `{"name":"jobs","value":1}`, which would become the stack `{"name":"jobs"`. Programs that send everything as
 * JSON may still send the text itself.
 */
function refuseJson({ incoming }: Request, body: Uint8Array): void {
  const type = incoming.headers['content-type'] ?? '';
  if (/\bjson\b/i.test(type) && /^\s*[[{"]/.test(Buffer.from(body.subarray(0, 16)).toString('latin1')))
    throw malformed('this request takes text: NAME, or NAME,VALUE. For JSON, see /v1/stacks in GET /');
}
