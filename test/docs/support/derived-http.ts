import { addressesOf, type HttpAddress } from '../../../lib/server/routes/operation-routes.ts';
import { shownPath } from '../../../lib/server/routes/http-routes.ts';
import { jsonName } from '../../../lib/server/routes/request-fields.ts';
import { viewOf } from '../../../lib/operations/operation-request.ts';
import {
  type Field,
  fieldsOf,
  isOneField,
  MAX_INTEGER,
  type Shape,
} from '../../../protocol/operations/fields.ts';
import type { Operation, Table } from '../../../protocol/operations/operation.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { TABLES } from '../../../lib/built-in/tables.ts';
import { MachineCalls } from '../../../lib/operations/machine-calls.ts';

/* What docs/openapi.json and the tables of docs/http.md say about data follows from the tables of operations. */

type Json = Record<string, unknown>;

/** All tables that have routes. */
export const SERVED_TABLES: readonly Table[] = [...TABLES, MachineCalls.send.table];

interface Served {
  readonly operation: Operation;
  readonly address: HttpAddress;
}

/** The operations of a table by their routes, such as `GET /v1/maps/{name}`. Several may share one. */
function routesOf(table: Table): Map<string, Served[]> {
  const routes = new Map<string, Served[]>();
  for (const operation of Object.values(table.operations))
    for (const address of addressesOf(operation)) {
      const route = `${address.method} ${address.path.replace(/:(\w+)(\{\.\+\})?/g, '{$1}')}`;
      routes.set(route, [...(routes.get(route) ?? []), { operation, address }]);
    }
  return routes;
}

/** The operations that may answer a request. One that lacks a field of the path is not among them. */
function answering({ operation, address }: Served): Operation[] {
  const variants = Object.keys(operation.variants ?? {}).map((name) => operation.table.operations[name]!);
  const fits = ({ takes }: Operation): boolean =>
    address.parts.every((part) => takes.some(({ name }) => name === part.name));
  return [operation, ...variants.filter(fits)];
}

function requestFields({ operation, address }: Served): Field[] {
  return operation.takes.filter(({ name }) => !address.parts.some((part) => part.name === name));
}

/** The members of a reply in JSON. A name that is not declared is made by the operation's `run`. */
function replyFields(operation: Operation): (Field | string)[] {
  const { answers, yields = answers, confirms, pagedBy, lists, table } = operation;
  const like = (name: string, type: Field['type'], more: object = {}): Field => ({
    name,
    type,
    min: 0,
    max: MAX_INTEGER,
    ...more,
  });
  const all = fieldsOf(yields).filter(
    ({ name }) => name !== 'more' && (name !== 'next' || pagedBy === undefined),
  );
  const items = fieldsOf(all.find(({ name }) => name === lists)?.of);
  if (pagedBy !== undefined)
    all.push(like('next', items.find(({ name }) => name === pagedBy)?.type ?? 'text', { isNullable: true }));
  if (table.name === 'merged') all.push(like('unheard', 'list', { of: like('', 'integer') }));
  const known = [...(confirms === undefined ? [] : [like(confirms, 'flag')]), ...all, ...operation.takes];
  const memberOf = ([name, from]: readonly [string, string]): Field | string => {
    const field = known.find((one) => one.name === from);
    return field === undefined ? name : { ...field, name };
  };
  return viewOf(operation, 'http').members?.map(memberOf) ?? all;
}

function schemaOf(shape: Shape, inRequest = false): Json {
  if (!isOneField(shape)) return objectOf(fieldsOf(shape));
  const { type, min, max, choices, of, isNullable, fallback } = shape;
  if (type === 'value' || (type === 'data' && of === undefined)) return {};
  if (type === 'record') return schemaOf(of!);
  if (type === 'list' || type === 'values' || type === 'data')
    return { type: 'array', items: of === undefined ? {} : schemaOf(of) };
  if (type === 'lock')
    return {
      oneOf: [
        { type: 'string' },
        {
          type: 'object',
          required: ['name', 'token'],
          properties: { name: { type: 'string' }, token: { type: 'integer' } },
        },
      ],
    };
  const plain = type === 'text' ? 'string' : type === 'flag' ? 'boolean' : 'integer';
  const hasLimits = inRequest && plain === 'integer';
  return {
    type: isNullable === true ? [plain, 'null'] : plain,
    enum: choices,
    minimum: hasLimits && min > -MAX_INTEGER ? min : undefined,
    maximum: hasLimits && max < MAX_INTEGER ? max : undefined,
    default: inRequest ? fallback : undefined,
  };
}

function objectOf(fields: readonly (Field | string)[]): Json {
  const nameOf = (field: Field | string): string => (typeof field === 'string' ? field : field.name);
  return {
    type: 'object',
    required: fields.filter((field) => typeof field === 'string' || field.isOptional !== true).map(nameOf),
    properties: Object.fromEntries(
      fields.map((field) => [nameOf(field), typeof field === 'string' ? {} : schemaOf(field)]),
    ),
  };
}

const ref = (kind: string, name: string): Json => ({ $ref: `#/components/${kind}/${name}` });
const LINK = { Link: { description: 'The next page, if there is one', schema: { type: 'string' } } };
const AS_TEXT = { schema: { type: 'string' } };
const PAGE_PARAMETERS = ['prefix', 'after', 'limit'];

function unique<T>(all: readonly T[]): T[] {
  return [...new Map(all.map((one) => [JSON.stringify(one), one])).values()];
}

function parametersOf(served: readonly Served[], isInAddress: boolean): Json[] {
  const fields = new Map(served.flatMap(requestFields).map((field) => [jsonName(field), field]));
  const own = [...(isInAddress ? fields : [])].flatMap(([name, field]): Json[] => {
    if (field.name === 'value') return [];
    if (PAGE_PARAMETERS.includes(name) && (name !== 'prefix' || field.min === 0))
      return [ref('parameters', name)];
    const schema = field.type === 'lock' ? { type: 'string' } : schemaOf(field, true);
    return [{ name, in: 'query', description: field.help, schema }];
  });
  const selectors = served.flatMap(({ operation, address: { parameter } }) =>
    parameter === undefined
      ? []
      : [
          {
            name: parameter,
            in: 'query',
            description: operation.summary,
            schema: { type: 'string' },
            allowEmptyValue: true,
          },
        ],
  );
  const headers = served[0]!.operation.right === 'write' ? ['timeout', 'idempotencyKey'] : ['timeout'];
  return [...headers.map((name) => ref('parameters', name)), ...own, ...selectors];
}

function bodyOf(served: readonly Served[]): Json | undefined {
  const fields = served.flatMap(requestFields);
  if (fields.length === 0) return undefined;
  if (served[0]!.operation.wholeBody === 'json') {
    const { isOptional } = fields.find(({ name }) => name === 'value')!;
    return { required: isOptional !== true, content: { 'application/json': { schema: {} } } };
  }
  const isNeeded = (field: Field): boolean =>
    field.isOptional !== true &&
    served.every((one) => requestFields(one).some((other) => jsonName(other) === jsonName(field))) &&
    !(field.name === 'value' && fields.some(({ name }) => name === 'values'));
  const schema = {
    type: 'object',
    required: unique(fields.filter(isNeeded).map(jsonName)),
    properties: Object.fromEntries(
      fields.map((field) => [jsonName(field), { ...schemaOf(field, true), description: field.help }]),
    ),
    additionalProperties: false,
  };
  const isWhole = served[0]!.operation.wholeBody !== undefined;
  return {
    required: isWhole || schema.required.length > 0,
    content: {
      'application/json': { schema },
      ...(isWhole ? { 'text/plain': AS_TEXT, 'application/octet-stream': AS_TEXT } : {}),
    },
  };
}

function responsesOf(served: readonly Served[]): Json {
  const all = served.flatMap(answering);
  const { right, conflictStatus, table } = all[0]!;
  const some = (test: (operation: Operation) => unknown): boolean => all.some((one) => Boolean(test(one)));
  const forms = unique(all.map((operation) => objectOf(replyFields(operation))));
  const done = {
    description: 'Done',
    headers: some(({ pagedBy }) => pagedBy !== undefined) ? LINK : undefined,
    content: {
      'application/json': { schema: forms.length === 1 ? forms[0] : { anyOf: forms } },
      'text/plain': AS_TEXT,
      ...(some(
        (one) =>
          replyFields(one).some(
            (field) => typeof field !== 'string' && field.name === 'value' && field.type === 'value',
          ) && viewOf(one, 'http').isJson !== true,
      )
        ? { 'application/octet-stream': AS_TEXT }
        : {}),
    },
  };
  const isWrite = right === 'write';
  // The machine of the queues itself says what it misses, and why it refuses.
  const isQueue = table.name === 'queue';
  const mayConflict =
    some(({ conflict, takes }) => conflict ?? takes.some(({ name }) => name.startsWith('if'))) ||
    (isQueue && isWrite);
  const errors = {
    400: 'Malformed',
    401: 'NoLogin',
    403: 'Refused',
    404: (some(({ notFound }) => notFound) || isQueue) && 'NotFound',
    409: isWrite && 'Limit',
    412: mayConflict && conflictStatus === undefined && 'Changed',
    413: (isWrite || some(({ wholeBody }) => wholeBody)) && 'TooLarge',
    415: isWrite && 'WrongType',
    422: isWrite && 'KeyReused',
    429: 'Busy',
    503: 'NotDone',
    504: 'Unknown',
    default: 'Error',
  };
  return {
    200: done,
    201: some(({ unless }) => unless === 'exists') ? { ...done, description: 'Created' } : undefined,
    204: some(({ empty }) => empty) ? { description: 'There is nothing' } : undefined,
    ...Object.fromEntries(
      Object.entries(errors).flatMap(([status, name]) =>
        name === false ? [] : [[status, ref('responses', name)]],
      ),
    ),
  };
}

const TAG = { ETag: { description: 'The revision of the entry', schema: { type: 'string' } } };
const header = (name: string, description: string): Json => ({
  name,
  in: 'header',
  description,
  schema: { type: 'string' },
});

/** What `lib/data/maps/routes.ts` adds by hand. */
const REFINEMENTS: Readonly<
  Record<string, { parameters: Json[]; done?: Json; responses?: Json; types?: Json }>
> = {
  'GET /v1/maps/{name}': {
    parameters: [
      {
        name: 'watch',
        in: 'query',
        description: 'Answers with server-sent events. "after" is a revision then',
        schema: { type: 'string' },
        allowEmptyValue: true,
      },
      header('Last-Event-ID', 'With "watch": the revision to continue after'),
    ],
    types: { 'text/event-stream': AS_TEXT },
    responses: { 410: ref('responses', 'TooLate') },
  },
  'GET /v1/maps/{name}/{key}': {
    parameters: [header('If-None-Match', 'An ETag: answers 304 if the entry is still the same')],
    done: { headers: TAG },
    responses: { 304: { description: 'The entry is still the same', headers: TAG } },
  },
  'PUT /v1/maps/{name}/{key}': {
    parameters: [ref('parameters', 'ifMatch'), ref('parameters', 'ifNoneMatch')],
    done: { headers: TAG },
  },
  'DELETE /v1/maps/{name}/{key}': { parameters: [ref('parameters', 'ifMatch')] },
};

function describe(route: string, served: readonly Served[], before: Json | undefined): Json {
  const { operation, address } = served[0]!;
  const { right, table, wholeBody, audit } = operation;
  const hasBody = address.method === 'POST' || address.method === 'PUT';
  const { parameters = [], done = {}, types = {}, responses = {} } = REFINEMENTS[route] ?? {};
  const derived = responsesOf(served);
  const ok = derived[200] as { content: Json };
  const summary = served.map((one) => one.operation.summary.replace(/^print/, 'get')).join('; ');
  return {
    // Generated clients name their methods after it, so it never changes.
    operationId:
      before?.['operationId'] ?? audit.replace(/\.(\w)/, (_, letter: string) => letter.toUpperCase()),
    tags: [pathWordOf(table)],
    summary: summary[0]!.toUpperCase() + summary.slice(1),
    security: [{ bearer: [right] }, { basic: [right] }],
    parameters: [...parametersOf(served, !hasBody || wholeBody !== undefined), ...parameters],
    requestBody: hasBody ? bodyOf(served) : undefined,
    responses: { ...derived, 200: { ...ok, content: { ...ok.content, ...types }, ...done }, ...responses },
  };
}

/** Returns the paths of an OpenAPI description with those of the tables written again. */
function withDerivedPaths(paths: Readonly<Record<string, Json>>): Record<string, Json> {
  const derived: Record<string, Json> = {};
  for (const [route, served] of SERVED_TABLES.flatMap((table) => [...routesOf(table)])) {
    const [method, path] = route.toLowerCase().split(' ') as [string, string];
    const { operation, address } = served[0]!;
    const parameters = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => {
      const field = operation.takes.find(
        (one) => one.name === name && address.parts.some((part) => part.name === name),
      );
      const schema = field
        ? schemaOf(field, true)
        : { type: 'string', enum: served.map((one) => one.address.segment!.text) };
      return { name, in: 'path', required: true, description: field?.help, schema };
    });
    derived[path] ??= parameters.length === 0 ? {} : { parameters };
    derived[path][method] = describe(route, served, paths[path]?.[method] as Json | undefined);
  }
  const isKept = ([path]: [string, Json]): boolean =>
    !/^\/v1\/(stacks|maps|locks|counters|queues|merged|transactions|workflows|machine)\b/.test(path);
  return { ...Object.fromEntries(Object.entries(paths).filter(isKept)), ...derived };
}

export interface Description {
  readonly paths: Readonly<Record<string, Json>>;
  readonly components: { readonly schemas: Json };
}

/** Returns an OpenAPI description, as JSON text, in which all that follows from the tables is written again. */
export function withDerived(before: Description): string {
  const replyOf = (operation: Operation): Json => objectOf(replyFields(operation));
  const itemOf = ({ answers, yields = answers, lists }: Operation): Json =>
    schemaOf(fieldsOf(yields).find(({ name }) => name === lists)!.of!);
  // Generated clients name their types after these. Each has the fields of all its forms, and needs those of its last.
  const forms: Readonly<Record<string, Json[]>> = {
    Value: [replyOf(Stacks.top)],
    Size: [replyOf(Stacks.push)],
    Created: [replyOf(Stacks.create)],
    Revision: [replyOf(Maps.put)],
    Queue: [replyOf(Queues.info), itemOf(Queues.queues)],
    Schedule: [itemOf(Queues.schedules), replyOf(Queues.schedule)],
  };
  const named: Json = {};
  let paths = JSON.stringify(withDerivedPaths(before.paths));
  for (const [name, all] of Object.entries(forms)) {
    const properties = Object.assign({}, ...all.map((form) => form['properties'])) as Json;
    named[name] = { ...all[0], properties, required: all.at(-1)!['required'] };
    for (const form of all)
      paths = paths.replaceAll(JSON.stringify(form), JSON.stringify(ref('schemas', name)));
  }
  const components = { ...before.components, schemas: { ...before.components.schemas, ...named } };
  return JSON.stringify({ ...before, paths: JSON.parse(paths) as Json, components });
}

const MAX_ROW_LENGTH = 80;

/** Returns the table of a kind's requests for the manual. Answers that do not fit into a row end with `…`. */
export function manualOf(table: Table): string {
  const rows = [...routesOf(table).values()].flat().map(({ operation, address }) => {
    const { method, parameter, segment } = address;
    const { empty, notFound, conflict, conflictStatus = 412, takes } = operation;
    const path = shownPath(
      segment === undefined ? address.path : address.path.replace(/:\w+$/, segment.text),
    );
    const mayConflict = conflict !== undefined || takes.some(({ name }) => name.startsWith('if'));
    const statuses = [empty && ', 204', notFound && ', 404', mayConflict && `, ${conflictStatus}`]
      .filter(Boolean)
      .join('');
    const names = replyFields(operation).map(quoted);
    const rowOf = (shown: readonly string[]): string =>
      `| \`${method} ${path}${parameter === undefined ? '' : `?${parameter}`}\` | \`{${shown.join(',')}}\`${statuses} |`;
    let row = rowOf(replyFields(operation).map(withItems));
    if (row.length > MAX_ROW_LENGTH) row = rowOf(names);
    for (let count = names.length - 1; row.length > MAX_ROW_LENGTH && count >= 0; count--)
      row = rowOf([...names.slice(0, count), '…']);
    return row;
  });
  return ['| request | answer |', '|---|---|', ...rows].join('\n');
}

function quoted(field: Field | string): string {
  return `"${typeof field === 'string' ? field : field.name}"`;
}

function withItems(field: Field | string): string {
  const hasRows = typeof field !== 'string' && field.type === 'list' && !isOneField(field.of!);
  return hasRows ? `${quoted(field)}:[{${fieldsOf(field.of).map(quoted).join(',')}}]` : quoted(field);
}

/** Returns what the paths of a table have after `/v1/`. */
export function pathWordOf({ operations }: Table): string {
  return Object.values(operations).flatMap(addressesOf)[0]!.path.split('/')[2]!;
}
