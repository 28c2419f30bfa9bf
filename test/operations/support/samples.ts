import type { Field } from '../../../protocol/operations/fields.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import type { Client } from '../../../lib/client.ts';
import { jsonText } from '../../../lib/operations/show-result.ts';
import { type HttpAddress, addressesOf } from '../../../lib/server/routes/operation-routes.ts';
import { jsonName } from '../../../lib/server/routes/request-fields.ts';
import { ask, type HttpAnswer } from '../../server/support/http.ts';
import type { Syntax } from '../../../lib/operations/words.ts';
import { importAll } from '../../support/import-all.ts';
import { run, type TypeSamples } from './type-samples.ts';

/* Makes a valid request for any operation from its table, so that tests try a new operation without naming it. */

/** Fields as a person writes them. */
export type Given = Readonly<Record<string, string | number | true>>;

/** The operations that have a route or words. */
export const OFFERED: readonly Operation[] = OPERATIONS.filter(
  ({ http, command }) => (http ?? command) !== undefined,
);

export const SAMPLES: readonly TypeSamples[] = (await importAll<{ samples: TypeSamples }>('samples')).map(
  ({ samples }) => samples,
);

const samplesOf = ({ table }: Operation): TypeSamples => SAMPLES.find(({ of }) => of === table.keeps)!;

function sampleOf({ name, type, choices, min }: Field, own: string): Given[string] {
  if (name === 'name') return own;
  if (name === 'to' && type === 'text') return `${own}-to`;
  if (name === 'cron') return '@daily';
  if (type === 'time') return name === 'waitMs' ? 1 : 600_000;
  if (type === 'integer') return name === 'token' ? min : Math.max(2, min);
  if (type === 'lock') return 'nobody:1';
  if (type === 'data') return '[]';
  return type === 'flag' || (choices?.[0] ?? name);
}

/** Returns the fields to try in addition to those that an operation needs, one at a time. The first try has none. */
export function extrasOf({ takes }: Operation): (Field | undefined)[] {
  return [undefined, ...takes.filter(({ isOptional, type }) => isOptional === true && type !== 'values')];
}

let names = 0;

/** Makes something new, and returns fields for it: those that the operation needs, and one more. */
export async function prepare(
  client: Client,
  operation: Operation,
  more?: Field,
  name: string = `n${++names}`,
): Promise<[name: string, given: Given]> {
  const made = (await samplesOf(operation).make(client, name)) as Given;
  const fields = operation.takes.filter(
    (field) => field.isOptional !== true || field === more || field.name === 'changes',
  );
  const own = (field: Field): Given[string] | undefined =>
    samplesOf(operation).makesFields === true ? made[field.name] : undefined;
  return [name, Object.fromEntries(fields.map((field) => [field.name, own(field) ?? sampleOf(field, name)]))];
}

export const UUID: RegExp = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;

/** Leaves out what differs from try to try. */
export async function stateOf(client: Client, operation: Operation, name: string): Promise<string> {
  const results = samplesOf(operation).look.map((look) =>
    run(client, look, { name }).then(jsonText, () => 'none'),
  );
  return (await Promise.all(results))
    .join()
    .replace(/"(revision|endMs|startedMs|endedMs|token|name|owner)":"?\w+"?/g, '$1')
    .replace(UUID, 'UUID');
}

export function pathOf({ path, parts, segment }: HttpAddress, given: Given): string {
  const segments = path.slice(1).split('/');
  for (const { name, at } of parts) segments[at] = encodeURIComponent(given[name]!);
  if (segment !== undefined) segments[segment.at] = segment.text;
  return `/${segments.join('/')}`;
}

/** Returns the request that has these fields in its body, or else in its address. */
export function requestAt(
  operation: Operation,
  address: HttpAddress,
  given: Given,
  inBody: boolean,
): { path: string; method: string; body?: string } {
  const fields = operation.takes.filter(
    ({ name }) => name in given && !address.parts.some((part) => part.name === name),
  );
  const query = new URLSearchParams(
    inBody ? [] : fields.map((field): [string, string] => [jsonName(field), String(given[field.name])]),
  );
  const json = fields.map((field) => [jsonName(field), field.type === 'data' ? [] : given[field.name]]);
  const body = inBody && json.length > 0 ? { body: JSON.stringify(Object.fromEntries(json)) } : {};
  const search = [address.parameter ?? '', query.toString()].filter((part) => part !== '').join('&');
  return { path: `${pathOf(address, given)}?${search}`, method: address.method, ...body };
}

export interface Sample {
  readonly operation: Operation;
  /** As openapi.json names it: `POST /v1/counters/{name}`. */
  readonly route: string;
  /** Name of the data that was made for this request. */
  readonly name: string;
  send(headers?: Readonly<Record<string, string>>): Promise<HttpAnswer>;
}

/** Yields a request for each route of these operations, and one more for each of its optional fields. */
export async function* httpSamples(
  client: Client,
  port: number,
  operations: readonly Operation[],
): AsyncGenerator<Sample, void, undefined> {
  for (const operation of operations)
    for (const address of addressesOf(operation))
      for (const extra of extrasOf(operation)) {
        const [name, given] = await prepare(client, operation, extra);
        if (!address.parts.every((part) => part.name in given)) continue;
        const { path, ...request } = requestAt(operation, address, given, address.method !== 'GET');
        const route = `${address.method} ${address.path.replace(/:(\w+)(\{\.\+\})?/g, '{$1}')}`;
        const send: Sample['send'] = (headers) =>
          ask(port, path, { ...request, headers: { accept: 'application/json', ...headers } });
        yield { operation, route, name, send };
      }
}

/** Returns null if an argument that is given comes after one that is not. */
export function wordsOf(syntax: Syntax | undefined, given: Given): string[] | null {
  if (syntax === undefined) return null;
  const args = syntax.args.filter(({ field }) => field.name in given);
  if (args.some((arg, i) => arg !== syntax.args[i]) || syntax.args[args.length]?.isRequired === true)
    return null;
  const options = [...syntax.options].filter(([, { name }]) => name in given);
  if (syntax.api === 'line' && options.length > 0) return null;
  const needsAll =
    syntax.options.has('--all') &&
    !syntax.operation.takes.some(({ name, narrows }) => narrows && name in given);
  const shown = ({ name, type }: Field): string => `${given[name]}${type === 'time' ? 'ms' : ''}`;
  return [
    ...syntax.words,
    ...args.map(({ field }) => shown(field)),
    ...options.flatMap(([flag, field]) => (field.type === 'flag' ? [flag] : [flag, shown(field)])),
    ...(needsAll ? ['--all'] : []),
  ];
}
