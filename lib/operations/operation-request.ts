import { Limits } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { type Field, roundedUp } from '../../protocol/operations/fields.ts';
import type { ApiView, Fields, Operation } from '../../protocol/operations/operation.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import { jsonToMsgpack } from '../../protocol/msgpack/json-reader.ts';
import { derived } from './derived.ts';
import { MAX_STEPS_DEPTH, shallowValue } from './encoded-steps.ts';
import { textValue } from './encoded-value.ts';

/* A caller's request, in the common form into which all APIs convert it. */

/** The ways to ask. `command` is also that of RESP, and of the lines of `cordwood nc` that are not short forms. */
export type Api = 'http' | 'command' | 'line';

/** A function, or texts and the names of fields in turn. */
export type Template = readonly string[] | Exclude<ApiView['text'], string | undefined>;

/** How an API shows the results of an operation, with the defaults filled in. */
export interface ResultView extends ApiView {
  /** The members of the JSON object, each with the field that it shows; undefined: the whole result. */
  readonly members: readonly (readonly [name: string, field: string])[] | undefined;
  /** Its text, or that of each item of a list; undefined: all fields of the item. */
  readonly template: Template | undefined;
  /** The field that is the whole text, if there is one. */
  readonly only: string | undefined;
}

export interface OperationRequest {
  /** The operation that serves the request, which may be a variant of the one that was named. */
  readonly operation: Operation;
  readonly fields: Fields;
  /** How its result is shown. */
  readonly view: ResultView;
  /** Given with `--idempotency-key`. */
  readonly idempotencyKey?: string;
}

/** What `requestOf` needs to know of an operation. */
interface RequestRules {
  readonly variants: readonly { readonly serves: (fields: Fields) => boolean; readonly variant: Operation }[];
  /** The fields that are required, have a fallback, must not be null or narrow the operation. Most optional fields need no check. */
  readonly checked: readonly Field[];
  readonly views: Readonly<Record<Api, ResultView>>;
}

const rulesOf = derived((operation: Operation): RequestRules => {
  const { variants = {}, takes, table, lists, at = {} } = operation;
  const view = (own: ApiView | undefined): ResultView =>
    viewWith(operation, { isJson: lists !== undefined, ...own });
  return {
    variants: Object.entries(variants).map(([name, serves]) => ({
      serves,
      variant: table.operations[name]!,
    })),
    checked: takes.filter(
      ({ isOptional, fallback, ifNull, narrows }) =>
        isOptional !== true || (fallback ?? ifNull ?? narrows) !== undefined,
    ),
    views: { http: view(at.http), command: view(at.command), line: view({ ...at.command, ...at.line }) },
  };
});

const nameOf = ({ name }: Field): string => name;

/**
 * Checks that the fields belong together, and adds the defaults. `label` says what the caller calls a field. The request
 * may keep `given`, so the caller must not change it afterwards.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function requestOf(
  named: Operation,
  given: Fields,
  api: Api = 'command',
  label: (field: Field) => string = nameOf,
): OperationRequest {
  let operation = named;
  let rules = rulesOf(named);
  for (const { serves, variant } of rules.variants) {
    if (!serves(given)) continue;
    refuseStray(named, variant, given, label);
    operation = variant;
    rules = rulesOf(variant);
    break;
  }
  const view = rules.views[api];
  let fields: Record<string, unknown> =
    view.defaults === undefined ? given : Object.assign({}, view.defaults, given);
  for (const field of rules.checked) {
    const content = fields[field.name];
    if (content === null && field.ifNull !== undefined) throw malformed(`${label(field)} ${field.ifNull}`);
    if (typeof content === 'string' && field.type === 'text' && isBadSelector(field, content))
      throw malformed(
        `${label(field)} must have ${field.min} to ${field.max} bytes, not ${Buffer.byteLength(content)}`,
      );
    if (content !== undefined || field.name in fields) continue;
    if (field.isOptional !== true) throw malformed(`${label(field)} is missing`);
    if (field.fallback === undefined) continue;
    if (fields === given) fields = Object.assign({}, given);
    fields[field.name] = field.fallback;
  }
  return { operation, fields, view };
}

/** Whether the field narrows an operation, and the state machine refuses this content. Such a command selects nothing. */
export function isBadSelector({ narrows, type, min, max }: Field, content: unknown): boolean {
  if (narrows !== true || content === undefined || content === null) return false;
  if (type === 'flag') return typeof content !== 'boolean';
  if (typeof content !== (type === 'text' ? 'string' : 'number')) return true;
  const size = typeof content === 'string' ? Buffer.byteLength(content) : (content as number);
  return size < min || size > max;
}

/** Refuses a field of the named operation that its variant would ignore. */
function refuseStray(
  named: Operation,
  variant: Operation,
  given: Fields,
  label: (field: Field) => string,
): void {
  const isIn = (all: readonly Field[], { name }: Field): boolean => all.some((field) => field.name === name);
  const present = named.takes.filter(({ name, choices }) => name in given && choices === undefined);
  const stray = present.find((field) => !isIn(variant.takes, field));
  if (stray === undefined) return;
  const cause = present.find((field) => isIn(variant.takes, field) && !isIn(named.sends, field));
  const when = cause === undefined ? `to ${variant.summary}` : `together with ${label(cause)}`;
  throw malformed(`${label(stray)} cannot be used ${when}`);
}

/** Returns how an API shows the results of an operation. */
export function viewOf(operation: Operation, api: Api): ResultView {
  return rulesOf(operation).views[api];
}

/** Returns the view of the table, changed by an API's own. */
export function viewWith(operation: Operation, own: ApiView): ResultView {
  const { answered, confirms, lists } = operation;
  const { shows = operation.shows ?? confirms, text = operation.text } = own;
  const members = shows?.split(' ').map((member) => member.split('='));
  const columns = answered.map(({ name }) => `{${name}}`);
  const template = text ?? confirms ?? (lists === undefined ? columns.join('\t') : undefined);
  return {
    ...own,
    members: members?.map(([name, field = name]) => [name!, field!]),
    only: typeof template === 'string' && lists === undefined ? /^\{(\w+)\}$/.exec(template)?.[1] : undefined,
    template: typeof template === 'string' ? template.split(/\{(\w+)\}/) : template,
  };
}

const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Returns the milliseconds of a time such as `500ms`, `1.5s` or `5m`; NaN if it is none, or not whole milliseconds. */
export function millisecondsOf(text: string, isRounded = false): number {
  const [, sign, number, given = 'ms'] = /^(-?)(\d+(?:\.\d+)?) ?(ms|s|m|h|d)?$/.exec(text.trim()) ?? [];
  const ms = Number(number) * UNITS[given]!;
  // 1.1 × 1000 is not quite 1100.
  if (sign === '' && Math.abs(ms - Math.round(ms)) < 1e-6) return Math.round(ms);
  return isRounded ? roundedUp(sign === '' ? ms : -ms) : NaN;
}

/**
 * Refuses a time without a unit, which one user means in seconds and another in milliseconds.
 *
 * @param isLong whether the time is a retention period, for which seconds would be dangerous advice
 * @throws CordwoodError `MALFORMED`
 */
export function checkUnit(text: string, what: string, isLong = false): void {
  const number = text.trim();
  if (!/^\d{1,20}(\.\d{1,20})?$/.test(number) || Number(number) === 0) return;
  const forms = isLong
    ? `${number}d for days, or ${number}h for hours`
    : `${number}s for seconds, or ${number}ms for milliseconds`;
  throw malformed(`${what} needs a unit: write ${forms}`);
}

/** Like `parseField`, for a word of a command, whose options name no unit. */
export function parseWord(field: Field, text: string, what: string): unknown {
  if (field.type === 'time') checkUnit(text, what);
  return parseField(field, text, what);
}

/** Without a zone, a date would be read in that of whichever host gets the request. */
const ISO_DATE = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+ -]\d\d:\d\d)$/;

/**
 * Reads a field from text: a word, or a parameter of an address. `what` is its name there.
 *
 * @throws CordwoodError `MALFORMED`
 */
export function parseField(field: Field, text: string, what: string): unknown {
  const { type, min, max, choices } = field;
  const refuse = (expected: string): never => {
    throw malformed(`${what} must be ${expected}, not ${JSON.stringify(text.slice(0, 64))}`);
  };
  switch (type) {
    case 'integer': {
      if (field.isDate === true) {
        // In an address, the plus sign of a zone arrives as a space.
        const ms = ISO_DATE.test(text) ? Date.parse(text.replace(' ', '+')) : millisecondsOf(text, true);
        if (ms <= max && /[\dZ]$/.test(text)) return roundedUp(ms);
        return refuse('a date such as 2030-01-31T09:00Z, or milliseconds since 1970');
      }
      // Settings files written on Windows leave a carriage return at the end.
      const number = /^[+-]?\d+$/.test(text.trim()) ? Number(text) : NaN;
      if (number >= min && number <= max) return number;
      return refuse(`a whole number ${rangeOf(field)}`);
    }
    case 'time': {
      const ms = millisecondsOf(text, field.isRounded);
      if (ms >= min && ms <= max) return ms;
      return refuse(`a time from ${min} to ${max} milliseconds, such as 30s or 5m`);
    }
    case 'flag':
      if (['', 'true', '1'].includes(text.toLowerCase())) return true;
      return ['false', '0'].includes(text.toLowerCase()) ? false : refuse('true or false');
    case 'lock': {
      const [, name, token] = /^(.+):(\d{1,15})$/s.exec(text) ?? [];
      return name === undefined ? refuse('NAME:TOKEN') : { name, token: Number(token) };
    }
    case 'value':
      return field.isJson === true ? parseJson(Buffer.from(text), what) : textValue(text);
    case 'values': {
      const values = parseJson(Buffer.from(text), what);
      return text.trimStart().startsWith('[') ? values : refuse('a list in JSON');
    }
    case 'data':
      return field.holdsSteps === true
        ? shallowValue(parseJson(Buffer.from(text), what, MAX_STEPS_DEPTH))
        : decodeValue(parseJson(Buffer.from(text), what));
    default:
      return choices === undefined || choices.includes(text) ? text : refuse(`one of ${choices.join(', ')}`);
  }
}

/** Says which numbers a field takes: `from 1 to 100`. */
function rangeOf({ min, max }: Field): string {
  if (min === -max) return 'up to 2^53 - 1';
  return max === Number.MAX_SAFE_INTEGER ? `from ${min}` : `from ${min} to ${max}`;
}

/** Converts JSON text to msgpack. It throws the errors of `jsonToMsgpack`. */
type JsonConverter = (text: Uint8Array, maxDepth?: number) => Uint8Array;

let convertJson: JsonConverter = (text, maxDepth) => jsonToMsgpack(text, maxDepth).bytes;

/** @internal Calls `parse`, which must be synchronous, and lets `converter` handle all the JSON that it meets. */
export function withJsonConverter<Parsed>(converter: JsonConverter, parse: () => Parsed): Parsed {
  const usual = convertJson;
  convertJson = converter;
  try {
    return parse();
  } finally {
    convertJson = usual;
  }
}

/** Encodes JSON text as it is stored. */
export function parseJson(text: Uint8Array, what: string, maxDepth?: number): Uint8Array {
  try {
    return convertJson(text, maxDepth);
  } catch (error) {
    const problem = error instanceof SyntaxError ? `${what} is not JSON` : 'not a value that can be stored';
    throw malformed(`${problem}: ${(error as Error).message}`);
  }
}

/** Checks an idempotency key. */
export function parseKey(text: string): string {
  const bytes = Buffer.byteLength(text);
  if (bytes > 0 && bytes <= Limits.maxIdempotencyKeyBytes) return text;
  throw malformed(`--idempotency-key must have 1 to ${Limits.maxIdempotencyKeyBytes} bytes, not ${bytes}`);
}

export function malformed(message: string): CordwoodError {
  return new CordwoodError('MALFORMED', message);
}
