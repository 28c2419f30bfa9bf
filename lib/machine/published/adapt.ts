import { types } from 'node:util';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { warnOnce } from '../../util/warn-once.ts';
import {
  ATTACH,
  LACKS_MAKES_ROOM,
  NESTED,
  PREFETCH,
  SUPPLIES,
  TOPIC_OF,
  VERSIONS,
  WORK,
} from '../abilities.ts';
import { CONTENTS } from '../router.ts';
import { fieldOf, having, listOf, MEMBER_FORMS, OF_PARTS } from './member-forms.ts';
import { isOffered } from './offered-members.ts';

const isMethod = (value: unknown): boolean => typeof value === 'function';
const isNested = having('usage', 'bytesOf', 'activate');
const isVersions = listOf((version) => typeof fieldOf(version, 'savesEarlier') === 'boolean');

/** The abilities that had names in version 0.2.0. They were not published, but wrappers were told to pass on everything. */
const FORMER_NAMES = [
  [ATTACH, 'attach', isMethod],
  [VERSIONS, 'versions', isVersions],
  [NESTED, 'nested', isNested],
  [TOPIC_OF, 'topicOf', isMethod],
  [SUPPLIES, 'supplies', isMethod],
  [PREFETCH, 'prefetch', isMethod],
  [LACKS_MAKES_ROOM, 'lacksMakesRoom', isMethod],
  [WORK, 'work', isMethod],
] as const;

type Members = Record<string | symbol, unknown>;

const ADAPTED = new WeakMap<object, object>();

/**
 * Returns a machine or part as the engine is to see it. For nearly all, that is the machine itself. The exceptions were
 * written for earlier releases:
 *
 * - A class has a member of its own whose name has got a meaning since, such as `pools` for its database connections. A
 *   member whose value has another form than the published one is hidden, with a warning.
 * - A wrapper passes on abilities by their former names. These count only in a machine that shows data of this package.
 */
export function adapt<Machine extends object>(machine: Machine): Machine {
  let adapted = ADAPTED.get(machine);
  if (adapted === undefined) {
    const members = machine as Members;
    const sources: Sources = new Map<string | symbol, string | null>([
      ...misfitsOf(members),
      ...formerNamesOf(members),
    ]);
    // A proxy of the program's own may take each key for a text.
    const hasSymbols = peek(members, CONTENTS) !== UNREADABLE;
    adapted = sources.size === 0 && hasSymbols ? machine : viewOf(members, sources, hasSymbols);
    ADAPTED.set(machine, adapted).set(adapted, adapted);
  }
  return adapted as Machine;
}

/** For the simulator: replaces members as the engine sees them, without modifying the user's object. */
export function intercept<Machine extends object>(
  machine: Machine,
  membersFor: (inner: Machine) => Partial<Machine>,
): void {
  const inner = adapt(machine);
  const view = viewOf(inner as Members, new Map(), true, membersFor(inner));
  ADAPTED.set(machine, view).set(view, view);
}

/** For each key that is not to be read as it is: the name to read in its place, or null to hide it. */
type Sources = ReadonlyMap<string | symbol, string | null>;

function* misfitsOf(machine: Members): Generator<[string, null]> {
  const isPart = Array.isArray(peek(machine, 'ops'));
  for (const [name, fits] of Object.entries(MEMBER_FORMS)) {
    const value = isPart || !OF_PARTS.includes(name as never) ? peek(machine, name) : undefined;
    if (value === undefined || value === null || fits(value)) continue;
    warnOnce(
      'CORDWOOD_MEMBER_IGNORED',
      `"${name}" of the machine "${String(machine['name'])}" is ignored, because it does not ` +
        'match the StateMachine member of that name. If it serves another purpose, rename it.',
    );
    yield [name, null];
  }
}

function* formerNamesOf(machine: Members): Generator<[symbol, string]> {
  // A proxy passes on symbols, too, but what it intercepts are names.
  const isProxy = types.isProxy(machine);
  const isOfPackage = !isProxy && FORMER_NAMES.some(([key]) => isMethod(machine[key]));
  if (isOfPackage || !showsDataOfPackage(machine)) return;
  for (const [key, name, fits] of FORMER_NAMES) {
    const value = peek(machine, name);
    if (fits(value) && (isProxy || !isOffered(name, value))) yield [key, name];
  }
}

function showsDataOfPackage(machine: Members): boolean {
  const [pools, versions] = [peek(machine, 'pools'), peek(machine, 'versions')];
  return (
    (Array.isArray(pools) && poolsOf({ pools }).length > 0) ||
    (isVersions(versions) && versions.length > 0) ||
    isNested(peek(machine, 'nested'))
  );
}

const UNREADABLE = Symbol('unreadable');

/** A getter of the class's own may throw until its machine is in use. */
function peek(machine: Members, key: string | symbol): unknown {
  try {
    return machine[key];
  } catch {
    return UNREADABLE;
  }
}

function viewOf(machine: Members, sources: Sources, hasSymbols: boolean, replaced: Members = {}): object {
  const sourceOf = (key: string | symbol): string | symbol | null => {
    const source = sources.get(key);
    if (source !== undefined) return source;
    return hasSymbols || typeof key === 'string' ? key : null;
  };
  const bound = new WeakMap<object, unknown>();
  const get = (_: object, key: string | symbol): unknown => {
    const source = sourceOf(key);
    const value = source === null ? undefined : machine[source];
    if (typeof value !== 'function') return value;
    if (Object.hasOwn(replaced, key)) return replaced[key];
    if (!bound.has(value)) bound.set(value, value.bind(machine));
    return bound.get(value);
  };
  // With the machine as its target, a proxy could not hide the members of a frozen one.
  return new Proxy({}, { get, has: (_, key) => sourceOf(key) !== null && sourceOf(key)! in machine });
}
