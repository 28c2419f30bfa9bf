import { asBuffer } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import { messageOf } from '../../../protocol/errors.ts';
import { jsonToMsgpack } from '../../../protocol/msgpack/json-reader.ts';
import { MAX_DEPTH } from '../../../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { isNamespace, NAMESPACE_FORM } from '../../../protocol/namespaces.ts';
import { type Field, flag, integer, optional, text, value } from '../../../protocol/operations/fields.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { headerBytes, mapLength } from '../../bytes/msgpack-in-place.ts';
import { Counters } from '../../data/counters/operations.ts';
import { Maps } from '../../data/maps/operations.ts';
import { BACKOFF_OPTIONS, JOB_OPTIONS } from '../../data/queues/job-fields.ts';
import { MAX_REASON_BYTES, MAX_TRIES } from '../../data/queues/limits.ts';
import { Queues } from '../../data/queues/operations.ts';
import { JOB_IDS_END } from '../../data/queues/state/job-key.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { malformed } from '../../operations/operation-request.ts';
import { endOf, opaqueJson, parseIsoTime, taggedJson, untagged } from './tagged-json.ts';

/* The lines of an export, as docs/export.md describes them. */

export const FORMAT_VERSION = 1;
/** Enough for the largest string, even if each of its bytes needs a six-character escape. */
export const MAX_LINE_BYTES: number = 32 << 20;
/** Leaves 1 MiB for the other fields of a line. */
const MAX_VALUE_TEXT_BYTES = MAX_LINE_BYTES - (1 << 20);
/** A `$map` takes three levels of JSON. */
const MAX_LINE_DEPTH = 3 * (Limits.maxValueDepth + 1);

export const KINDS = ['stack', 'map', 'counter', 'queue'] as const;
export type Kind = (typeof KINDS)[number];
/** The names that a command line has chosen. If there are none, all data is chosen. */
export type Choice = { readonly [K in Kind]?: readonly string[] };

/** The fields of a line. Times are in milliseconds since 1970, and stored values are msgpack. */
export interface Line {
  readonly type: Kind | 'job' | 'group' | 'schedule' | 'header' | 'end';
  readonly [field: string]: unknown;
}

const fieldsOf = ({ takes }: Operation, ...names: string[]): Field[] =>
  takes.filter(({ name }) => names.includes(name));
const time = (name: string): Field => optional(integer(name, { max: 2 ** 43, isDate: true }));
const flags = (...names: string[]): Field[] => names.map((name) => optional(flag(name)));
const namespace = optional(text('namespace'));

const FIELDS: ReadonlyMap<unknown, ReadonlyMap<string, Field>> = new Map(
  Object.entries({
    header: [
      integer('version'),
      optional(text('cluster')),
      optional(integer('index')),
      optional(integer('revision')),
      optional(integer('lastJobId', { max: JOB_IDS_END - 1 })),
      optional({ ...value(), name: 'jobNamespaces' }),
    ],
    end: [optional(integer('lines'))],
    stack: [namespace, ...fieldsOf(Stacks.push, 'name'), optional(value()), ...flags('empty')],
    map: [namespace, ...fieldsOf(Maps.put, 'name', 'key', 'value'), time('expiresAt')],
    counter: [namespace, ...Counters.expect.takes, time('expiresAt')],
    queue: [namespace, ...Queues.set.takes, ...flags('paused')],
    group: [namespace, ...Queues.setGroup.takes, ...flags('paused')],
    schedule: [namespace, ...Queues.schedule.takes, time('nextAt')],
    job: [
      namespace,
      ...fieldsOf(Queues.push, 'name', 'value', 'key', 'traceparent', 'maxRuns'),
      ...JOB_OPTIONS,
      ...BACKOFF_OPTIONS,
      optional(integer('id', { min: 1, max: JOB_IDS_END - 1 })),
      optional(integer('tries', { max: MAX_TRIES })),
      optional(integer('freeRuns')),
      optional(text('reason', { min: 0, max: MAX_REASON_BYTES })),
      ...['runAt', 'dueAt', 'failedAt'].map(time),
      ...flags('failed', 'reported', 'superseded', 'waitsForKey'),
    ],
  }).map(([type, fields]) => [type, new Map(fields.map((field) => [field.name, field]))]),
);

/** Returns the text of a line, with its line feed. */
export function formatLine(line: Line, inNamespace?: string): string {
  const fields = FIELDS.get(line.type)!;
  let json = `{"type":"${line.type}"${inNamespace === undefined ? '' : `,"namespace":"${inNamespace}"`}`;
  for (const name in line) {
    const content = line[name];
    if (content === undefined || content === null || content === false || name === 'type') continue;
    const { isDate, type } = fields.get(name)!;
    const shown = isDate === true ? new Date(content as number) : content;
    json += `,"${name}":${type === 'value' ? valueJson(content as Uint8Array) : JSON.stringify(shown)}`;
  }
  return `${json}}\n`;
}

function valueJson(stored: Uint8Array): string {
  const json = taggedJson(stored);
  const fits = 3 * json.length < MAX_VALUE_TEXT_BYTES || Buffer.byteLength(json) < MAX_VALUE_TEXT_BYTES;
  return fits ? json : opaqueJson(stored);
}

/** @throws CordwoodError `MALFORMED` */
export function parseLine(json: Uint8Array): Line {
  const line = membersOf(json);
  const fields = FIELDS.get(line['type']);
  if (fields === undefined)
    throw malformed('"type" must be stack, map, counter, queue, job, group or schedule');
  const type = line['type'] as string;
  if (type === 'header' && line['version'] !== FORMAT_VERSION)
    throw malformed(
      `this release reads only version ${FORMAT_VERSION} of the format: use the release that wrote the file`,
    );
  for (const name in line) {
    const field = fields.get(name);
    // Tools that treat the file as a table give every line all columns.
    if (line[name] === null) line[name] = undefined;
    else if (field !== undefined) line[name] = checked(field, line[name]);
    else if (name !== 'type') {
      const advice =
        type === 'queue' && name === 'value'
          ? 'for a job, write "type":"job"'
          : `its fields are ${[...fields.keys()].join(', ')}`;
      throw malformed(`the type ${type} has no field ${JSON.stringify(name.slice(0, 64))}: ${advice}`);
    }
  }
  for (const { isOptional, name } of fields.values())
    if (isOptional !== true && line[name] === undefined) throw malformed(`"${name}" is missing`);
  if (line['namespace'] !== undefined && !isNamespace(line['namespace']))
    throw malformed(`the name of a namespace ${NAMESPACE_FORM}`);
  const listed = line['jobNamespaces'];
  if (listed !== undefined && !(Array.isArray(listed) && listed.every(isNamespace)))
    throw malformed('"jobNamespaces" must be an array of namespace names');
  return line as unknown as Line;
}

/** Leaves the member `value` as msgpack. */
function membersOf(json: Uint8Array): Record<string, unknown> {
  let bytes: Buffer;
  try {
    bytes = asBuffer(jsonToMsgpack(json, MAX_LINE_DEPTH).bytes);
  } catch (error) {
    throw malformed(
      `${error instanceof SyntaxError ? 'each line must be one complete JSON object, and this one is not' : 'invalid value'}: ${messageOf(error)}`,
    );
  }
  if (mapLength(bytes, 0, bytes.length) < 0)
    throw malformed('not a JSON object: write one object on each line');
  const members: Record<string, unknown> = {};
  for (let at = headerBytes(bytes[0]!); at < bytes.length;) {
    const start = endOf(bytes, at);
    const name = decodeMember(bytes, at, start) as string;
    if (name === '__proto__') throw malformed('no type has a field "__proto__"');
    at = endOf(bytes, start);
    members[name] = name === 'value' ? untagged(bytes.subarray(start, at)) : decodeMember(bytes, start, at);
  }
  return members;
}

/** The short strings that were last seen at each offset of a line. */
const recent: string[] = Array.from({ length: 256 }, () => '');

/** Consecutive lines mostly have the same keys and names, and comparing a string is much faster than creating it. */
function decodeMember(bytes: Buffer, start: number, end: number): unknown {
  if (bytes[start]! >> 5 !== 0b101) return decodeValue(bytes, start, end, MAX_DEPTH);
  const slot = start % recent.length;
  const known = recent[slot]!;
  let at = start + 1;
  if (known.length === end - at) {
    while (at < end && bytes[at]! < 0x80 && bytes[at] === known.charCodeAt(at - start - 1)) at++;
    if (at === end) return known;
  }
  return (recent[slot] = bytes.toString('utf8', start + 1, end));
}

function checked({ isDate, max, min, name, type }: Field, given: unknown): unknown {
  if (type === 'value') return given;
  if (type === 'flag') {
    if (typeof given === 'boolean') return given || undefined;
    throw malformed(`"${name}" must be true or false`);
  }
  if (type === 'text') {
    const bytes = typeof given === 'string' ? Buffer.byteLength(given) : -1;
    if (bytes >= min && bytes <= max) return given;
    throw malformed(
      `"${name}" must be a string${bytes > max ? ` of at most ${max} bytes` : bytes === 0 ? ' that is not empty' : ''}`,
    );
  }
  if (isDate === true) {
    // A number could be in seconds or milliseconds, and a wrong guess would drop the line as expired.
    const parsed = typeof given === 'string' ? parseIsoTime(given) : null;
    const ms = parsed === null ? -1 : 1000 * parsed.sec + Math.floor(parsed.nsec / 1e6);
    if (ms >= 0 && ms <= max) return ms;
    throw malformed(
      `"${name}" must be a time from 1970 to 2247 with its zone, such as "2030-01-31T09:00:00Z"`,
    );
  }
  const number = given instanceof Uint8Array ? Number(taggedJson(given)) : given;
  // Adding 0 converts −0, which would be sent as a float.
  if (typeof number === 'number' && Number.isInteger(number) && number >= min && number <= max)
    return number + 0;
  throw malformed(`"${name}" must be a whole number from ${min} to ${max}`);
}

/** Returns a name as messages show it. */
export function describeName(kind: string, name: string, inNamespace: string): string {
  return `the ${kind} ${JSON.stringify(name)}${inNamespace === 'default' ? '' : ` in the namespace ${inNamespace}`}`;
}
