import { Limits } from '../../protocol/constants.ts';
import type { Field } from '../../protocol/operations/fields.ts';
import type { Operation, Table } from '../../protocol/operations/operation.ts';
import { type Content, rolesOf } from '../../protocol/operations/roles-of-fields.ts';
import {
  arrayLength,
  headerBytes,
  msgpackEnd,
  opOf,
  readInteger,
  strLength,
} from '../bytes/msgpack-in-place.ts';
import { type Holdings, holds } from '../machine/holdings.ts';
import type { NamedCall } from '../machine/state-machine.ts';
import type { DataType } from './data-type.ts';
import { type Grant, listIn } from './grants.ts';
import { grantsOfRole, READ_ONLY, type RoleAdvice, roleFor, roleNames } from './roles.ts';

interface NameRule {
  readonly bytes: Uint8Array;
  readonly isExact: boolean;
}

interface Plan {
  readonly operation: Operation;
  /** One for each field on the wire. */
  readonly roles: readonly Content[];
  /** For each number of given fields: how many must be read to see all names. */
  readonly needed: readonly number[];
  /** The names for which the operation is allowed. */
  readonly rules: NameRule[];
  /** Those whose grant names the operation, and not only another one that includes it. */
  readonly namedRules: NameRule[];
  /** Whether the operation only contains other requests, each of which is checked separately. */
  readonly isCarrier: boolean;
}

/** The kind of the commands and queries of `defineMachine`. */
const OWN_CALLS = 'commands';
const NO_THRESHOLDS: NonNullable<Field['needsAbove']> = [];
const NIL = 0xc0;
const FALSE = 0xc2;
/** As deep as values may lie in the steps of a transaction. */
const MAX_DEPTH = Limits.maxValueDepth + 8;

/**
 * Decides whether a request is among those that a list of grants allows. It reads requests in every form that the machine
 * accepts, and refuses all that it cannot read or does not know.
 */
export class Permissions {
  /** Grants that allow less than they say, such as those for an operation of a later version. */
  readonly faults: string[] = [];
  /** The permissions that the operations of its roles need. */
  readonly rightsOfRoles: Set<Operation['right']> = new Set();
  /** What the last request that was refused has lacked, as an entry of `only`; null if it cannot be read or allowed. */
  lacking: Grant | null = null;
  /** Whether it may read all data, and so also what sums that up. */
  readonly readsAll: boolean;
  readonly #served: readonly DataType[];
  readonly #isReader: boolean;
  readonly #allCalls: readonly NamedCall[];
  /** The data types without a table. Their commands reach beyond the names that they give, so none can be allowed alone. */
  readonly #whole: ReadonlySet<string>;
  /** By op: for the machine, and for data outside it. The same number may mean something else in each. */
  readonly #plans: (Plan | undefined)[] = [];
  readonly #servicePlans: (Plan | undefined)[] = [];
  /** The ops that any user may send. */
  readonly #free = new Set<number>();
  /** By data type: the names with any permission. */
  readonly #known = new Map<string, NameRule[]>();
  /** By the op of their part, and −1 for the machine itself: the allowed names of commands and queries. */
  readonly #calls = new Map<number, NameRule[]>();

  constructor(
    grants: readonly Grant[],
    types: readonly DataType[],
    machine: Holdings & { readonly calls?: readonly NamedCall[] | undefined },
  ) {
    this.#allCalls = machine.calls ?? [];
    const served = types.filter(({ name, send }) => send !== undefined || holds(machine, name) === true);
    this.#served = served;
    this.#isReader = grants.length > 0 && grants.every(({ role }) => role === READ_ONLY);
    this.readsAll = grants.some(
      ({ role, name, prefix }) => role === READ_ONLY && (name ?? prefix) === undefined,
    );
    this.#whole = new Set(served.flatMap(({ name, table }) => (table === undefined ? [name] : [])));
    for (const { table, send } of served)
      for (const operation of Object.values(table?.operations ?? {})) {
        if (operation.needsNoPermission === true && send === undefined) this.#free.add(operation.op!);
        const roles = rolesOf(operation);
        if (roles !== null && operation.name in table!.numbers)
          (send === undefined ? this.#plans : this.#servicePlans)[operation.op!] = planOf(operation, roles);
      }
    for (const grant of grants) {
      const type = served.find(({ name }) => name === grant.kind);
      if (grant.role !== undefined) this.#grantRole(grant, served);
      else if (type?.table !== undefined) this.#grantOperations(grant, type.table, type.send !== undefined);
      else this.#grantCalls(grant);
    }
  }

  /** The role that would allow `lacking`. */
  get lackingRole(): RoleAdvice | null {
    return this.lacking && roleFor(this.lacking, this.#served, this.#isReader);
  }

  /** Whether the command or query in `bytes[start, end)` is allowed. */
  allows(bytes: Uint8Array, start: number, end: number): boolean {
    this.lacking = null;
    const op = opOf(bytes, start, end);
    const plan = op < 0 ? undefined : this.#plans[op];
    return plan === undefined
      ? this.#free.has(op) || this.#allowsCall(op, bytes, start, end)
      : this.#follows(plan, bytes, start, end);
  }

  /** The same for a request to a service, such as CRDTs. */
  allowsOfService(bytes: Uint8Array, start: number, end: number): boolean {
    this.lacking = null;
    const op = opOf(bytes, start, end);
    const plan = op < 0 ? undefined : this.#servicePlans[op];
    return plan !== undefined && this.#follows(plan, bytes, start, end);
  }

  #follows(plan: Plan, bytes: Uint8Array, start: number, end: number): boolean {
    const { roles, needed, rules, isCarrier } = plan;
    const given = arrayLength(bytes, start, end) - 1;
    // A newer leader may know further fields, and they may be names.
    if (given > roles.length) return false;
    let at = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
    let carried = 0;
    const nameAt = at;
    for (let i = 0; i < needed[given]!; i++) {
      const role = roles[i]!;
      const isGiven = i < given && bytes[at] !== NIL;
      if (role === 'own' || role === 'prefix') {
        const isAllowed = isGiven
          ? matches(rules, bytes, at, end, role === 'prefix')
          : rules.some(({ bytes: { length } }) => length === 0);
        if (!isAllowed)
          return this.#lacks(plan, role === 'own' ? 'name' : 'prefix', textAt(bytes, at, isGiven ? end : at));
      } else if (isGiven && role !== 'none') {
        if (!this.#allowsEach(role, plan, bytes, at, end)) return false;
        carried += arrayLength(bytes, at, end);
      } else if (isGiven && bytes[at] !== FALSE) {
        const { sends, table } = plan.operation;
        const { needs, needsAbove = NO_THRESHOLDS, type } = sends[i]!;
        for (const { above, anyOf } of needsAbove) {
          const amount = type === 'values' ? arrayLength(bytes, at, end) : readInteger(bytes, at, end);
          if (amount >= 0 && amount <= above) continue;
          const others = anyOf.map((name) => this.#plans[table.numbers[name]!]!);
          if (!others.some(({ namedRules }) => matches(namedRules, bytes, nameAt, end)))
            return this.#lacks(others[0]!, 'name', textAt(bytes, nameAt, end));
        }
        const other = needs === undefined ? undefined : this.#plans[table.numbers[needs]!]!;
        if (other !== undefined && !matches(other.rules, bytes, nameAt, end))
          return this.#lacks(other, 'name', textAt(bytes, nameAt, end));
      }
      if (i < given && i + 1 < needed[given]!) at = msgpackEnd(bytes, at, end, MAX_DEPTH);
      if (at < 0) return false;
    }
    return isCarrier ? carried > 0 : rules.length > 0 || this.#lacks(plan, 'name', undefined);
  }

  #lacks({ operation: { table, name } }: Plan, key: 'name' | 'prefix', text: string | undefined): false {
    this.lacking = { kind: table.keeps, ...(text ? { [key]: text } : {}), operations: [name] };
    return false;
  }

  /** Checks the array at `at`. */
  #allowsEach(role: Content, plan: Plan, bytes: Uint8Array, at: number, end: number): boolean {
    if (typeof role === 'object') {
      if (beginsWithName(this.#known.get(role.of) ?? [], bytes, at, end)) return true;
      const name = firstTextAt(bytes, at, end);
      this.lacking = name === undefined ? null : { kind: role.of, name };
      return false;
    }
    const count = arrayLength(bytes, at, end);
    if (count < 0) return false;
    for (let i = 0, step = at + headerBytes(bytes[at]!); i < count; i++) {
      const next = msgpackEnd(bytes, step, end, MAX_DEPTH);
      if (next < 0 || (role === 'requests' && this.#plans[opOf(bytes, step, next)]?.isCarrier === true))
        return false;
      if (role === 'steps' && !beginsWithName(plan.rules, bytes, step, next))
        return this.#lacks(plan, 'name', firstTextAt(bytes, step, next));
      if (role !== 'steps' && !this.allows(bytes, step, next)) return false;
      step = next;
    }
    return true;
  }

  /** `[op, name, input]` for a part; for the machine itself `[name, input]`, or the name alone. */
  #allowsCall(op: number, bytes: Uint8Array, start: number, end: number): boolean {
    const partOp = Math.max(op, -1);
    const length = arrayLength(bytes, start, end);
    if (length >= 0 && length <= (op < 0 ? 0 : 1)) return false;
    const first = length < 0 ? start : start + headerBytes(bytes[start]!);
    const at = op < 0 ? first : msgpackEnd(bytes, first, end, 0);
    if (matches(this.#calls.get(partOp) ?? [], bytes, at, end)) return true;
    const called = textAt(bytes, at, end);
    const call = this.#allCalls.find(({ name, part }) => name === called && (part?.op ?? -1) === partOp);
    const kind = call?.part?.name ?? OWN_CALLS;
    if (call !== undefined)
      this.lacking = this.#whole.has(kind) ? { kind } : { kind, operations: [call.name] };
    return false;
  }

  #grantRole(grant: Grant, types: readonly DataType[]): void {
    const roles = roleNames(types);
    if (!roles.includes(grant.role!))
      this.faults.push(`there is no role ${JSON.stringify(grant.role)}: the roles are ${roles.join(', ')}`);
    const faults = this.faults.length;
    for (const type of types)
      for (const own of grantsOfRole(grant, type)) {
        this.#grantOperations(own, type.table!, type.send !== undefined);
        for (const name of own.operations!) this.rightsOfRoles.add(type.table!.operations[name]!.right);
      }
    // Discards the faults of a role's own grants, because a role may select operations that cannot be
    // granted.
    this.faults.length = faults;
    // A machine's own queries have no data names to match, so only an unrestricted read-only role gets them.
    if (grant.role === READ_ONLY && (grant.name ?? grant.prefix) === undefined)
      for (const call of this.#allCalls) if (call.right === 'read') this.#grantCall(call);
  }

  #grantCall({ name, part }: NamedCall): void {
    listIn(this.#calls, part?.op ?? -1).push({ bytes: Buffer.from(name), isExact: true });
  }

  #grantOperations(grant: Grant, { operations }: Table, isService: boolean): void {
    const rule = { bytes: Buffer.from(grant.name ?? grant.prefix ?? ''), isExact: grant.name !== undefined };
    const plans = isService ? this.#servicePlans : this.#plans;
    for (const name of grant.operations ?? Object.keys(operations)) {
      const named = Object.hasOwn(operations, name) ? operations[name]! : undefined;
      const all =
        named === undefined ? [] : [name, ...Object.keys(named.variants ?? {}), ...(named.includes ?? [])];
      const granted = all.flatMap((one) => plans[operations[one]!.op ?? -1] ?? []);
      plans[named?.op ?? -1]?.namedRules.push(rule);
      const lists = granted.map(({ rules }) => rules);
      if (lists.length > 0) lists.push(listIn(this.#known, grant.kind!));
      for (const rules of lists) if (rules.at(-1) !== rule) rules.push(rule);
      if (lists.length === 0 && grant.operations !== undefined) {
        const possible = Object.values(operations).filter(({ op = -1 }) => plans[op] !== undefined);
        this.faults.push(
          `${grant.kind} have no operation "${name}" that can be allowed: the ` +
            `operations are ${possible.map((one) => one.name).join(', ')}`,
        );
      }
    }
  }

  #grantCalls({ kind, name, prefix, operations }: Grant): void {
    const isWhole = this.#whole.has(kind!);
    const calls = this.#allCalls.filter(({ part }) => (part?.name ?? OWN_CALLS) === kind);
    const unknown = operations?.find((one) => !calls.some((call) => call.name === one));
    if (calls.length === 0) this.faults.push(`this node has no data type or part "${kind}"`);
    else if ((name ?? prefix) !== undefined || (isWhole && operations !== undefined))
      this.faults.push(
        `"${kind}" can be allowed only ${isWhole ? 'as a whole' : 'by operations, not by names'}`,
      );
    else {
      if (unknown !== undefined) this.faults.push(`"${kind}" has no command or query "${unknown}"`);
      for (const call of calls) if (operations?.includes(call.name) !== false) this.#grantCall(call);
    }
  }
}

function needsMore({ needs, needsAbove }: Field): boolean {
  return (needs ?? needsAbove) !== undefined;
}

function planOf(operation: Operation, roles: readonly Content[]): Plan {
  // A name or prefix that is left out means all names, so it counts whether or not it is given.
  const always = roles.findLastIndex((role) => role === 'own' || role === 'prefix') + 1;
  const needed = Array.from({ length: roles.length + 1 }, (_, given) =>
    Math.max(
      always,
      roles.slice(0, given).findLastIndex((role, i) => role !== 'none' || needsMore(operation.sends[i]!)) + 1,
    ),
  );
  return {
    operation,
    roles,
    needed,
    rules: [],
    namedRules: [],
    isCarrier: roles.every((role) => role === 'none' || role === 'requests'),
  };
}

/** Longer than any name. */
const MAX_SHOWN_BYTES = 1024;

function textAt(bytes: Uint8Array, at: number, end: number): string | undefined {
  const length = at < 0 ? -1 : strLength(bytes, at, end);
  if (length < 0) return undefined;
  const from = at + headerBytes(bytes[at]!);
  return Buffer.from(bytes.subarray(from, from + Math.min(length, MAX_SHOWN_BYTES))).toString();
}

function firstTextAt(bytes: Uint8Array, at: number, end: number): string | undefined {
  return arrayLength(bytes, at, end) > 0 ? textAt(bytes, at + headerBytes(bytes[at]!), end) : undefined;
}

function beginsWithName(rules: readonly NameRule[], bytes: Uint8Array, at: number, end: number): boolean {
  return arrayLength(bytes, at, end) > 0 && matches(rules, bytes, at + headerBytes(bytes[at]!), end);
}

/** Whether a rule allows the text at `at`; with `isPrefix`, all names that begin with it. */
function matches(
  rules: readonly NameRule[],
  bytes: Uint8Array,
  at: number,
  end: number,
  isPrefix = false,
): boolean {
  const length = strLength(bytes, at, end);
  if (length < 0) return false;
  const from = at + headerBytes(bytes[at]!);
  search: for (const { bytes: allowed, isExact } of rules) {
    if (isExact ? isPrefix || length !== allowed.length : length < allowed.length) continue;
    for (let i = 0; i < allowed.length; i++) if (bytes[from + i] !== allowed[i]) continue search;
    return true;
  }
  return false;
}
