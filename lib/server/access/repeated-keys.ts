// Keys that the --auth file has twice in one object, as a merge leaves them. `JSON.parse` keeps the last one without a word,
// which may lift a limit. Refusing the file would keep a node from starting that ran with it before an upgrade. So the last
// one counts, but only as far as the earlier ones allow.
import { isDeepStrictEqual } from 'node:util';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { allowsAllOf, type Grant } from '../../operations/grants.ts';

export interface RepeatedKey {
  /** The keys that lead to it, and itself. */
  readonly path: readonly string[];
  /** Whether the last one alone would allow more than an earlier one. */
  readonly isConflict: boolean;
}

type Members = Record<string, unknown>;

/** A text, with the colon if it is a key. */
const TEXT = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g;
/** Nothing in a file that can be used lies deeper. */
const MAX_DEPTH = 8;
const LIMITS = ['connections', 'requestsPerSecond', 'bytesPerSecond', 'maxBytes'];

/** @param json valid JSON */
export function settleRepeatedKeys(json: string): { value: unknown; repeated: RepeatedKey[] } {
  let count = 0;
  const numbered = json.replace(TEXT, (all, text: string, colon?: string) =>
    colon === undefined ? all : `"${count++}:${text.slice(1)}:`,
  );
  const repeated: RepeatedKey[] = [];
  return { value: settle(JSON.parse(numbered), [], 0, repeated), repeated };
}

/** Returns a value without the numbers of its keys. */
function settle(value: unknown, path: readonly string[], depth: number, repeated: RepeatedKey[]): unknown {
  if (depth > MAX_DEPTH) return value;
  if (Array.isArray(value)) return value.map((item) => settle(item, path, depth + 1, repeated));
  if (!isObject(value)) return value;
  const last = new Map<string, unknown>();
  const overridden: [string, unknown][] = [];
  for (const [numbered, member] of Object.entries(value)) {
    const key = numbered.slice(numbered.indexOf(':') + 1);
    if (last.has(key)) overridden.push([key, last.get(key)]);
    last.set(key, settle(member, [...path, key], depth + 1, repeated));
  }
  const members = Object.fromEntries(last);
  for (const [key, earlier] of overridden)
    repeated.push({ path: [...path, key], isConflict: narrow(path, members, { [key]: earlier }, true) });
  return members;
}

/**
 * Takes from `last` what `earlier` does not allow, and returns whether there was any. Both are unchecked.
 *
 * @param isPart `earlier` is only one key of the same object, and not an object of its own
 */
function narrow(path: readonly string[], last: Members, earlier: Members, isPart: boolean): boolean {
  const entryDepth = path[0] === 'anonymous' ? 1 : 2;
  if (path.length >= entryDepth) {
    const before = structuredClone(last);
    const other = isPart ? { ...last, ...earlier } : earlier;
    if (path.length === entryDepth) narrowEntry(last, other);
    else if (!covers([other], last)) allowNothing(last);
    return !isDeepStrictEqual(before, last);
  }
  let isNarrowed = path.length === 0 && earlier['strict'] === true && last['strict'] === false;
  if (isNarrowed) last['strict'] = true;
  for (const [key, member] of Object.entries(earlier)) {
    if (!isObject(member)) continue;
    // A user that is left out may do nothing, but a namespace that is left out has no quota.
    if (path[0] === 'namespaces' && !Object.hasOwn(last, key) && isLimit(member['maxBytes'])) last[key] = {};
    const own = Object.hasOwn(last, key) ? last[key] : undefined;
    if (isObject(own) && narrow([...path, key], own, member, false)) isNarrowed = true;
  }
  return isNarrowed;
}

/** For a user, `anonymous`, or a namespace. */
function narrowEntry(last: Members, earlier: Members): void {
  const { tokens, rights, only } = earlier;
  const own = last['tokens'];
  // Then the earlier entry is about tokens that are no longer valid.
  if (isList(tokens) && isList(own) && own.length > 0 && !own.some((token) => tokens.includes(token))) return;
  for (const key of LIMITS) {
    const [limit, ownLimit] = [earlier[key], last[key]];
    if (isLimit(limit)) last[key] = isLimit(ownLimit) ? Math.min(limit, ownLimit) : limit;
  }
  if (isList(rights) && isList(last['rights']))
    last['rights'] = last['rights'].filter((right) => rights.includes(right));
  const namespace = namespaceOf(earlier);
  if (earlier['mayDropNamespaces'] === false && namespaceOf(last) === undefined)
    last['mayDropNamespaces'] = false;
  // Neither namespace is safe: nodes of earlier versions take the last one, and the app's data would be split between both.
  if (namespace !== undefined && namespace !== namespaceOf(last)) last['rights'] = [];
  else if (isList(only))
    if (isList(last['only'])) last['only'] = last['only'].filter((grant) => covers(only, grant));
    else last['rights'] = [];
}

function namespaceOf({ namespace, only }: Members): unknown {
  return namespace ?? (only === undefined ? undefined : DEFAULT_NAMESPACE);
}

function covers(grants: readonly unknown[], grant: unknown): boolean {
  return !isGrant(grant) || allowsAllOf(grants.filter(isGrant), [grant]);
}

function allowNothing(grant: Members): void {
  grant['kind'] ??= 'maps';
  grant['operations'] = [];
  delete grant['role'];
}

function isGrant(value: unknown): value is Grant {
  if (!isObject(value)) return false;
  const { operations = [], ...texts } = value;
  return isList(operations) && Object.values(texts).every((text) => typeof text === 'string');
}

function isLimit(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) > 0;
}

function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value);
}

function isObject(value: unknown): value is Members {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
