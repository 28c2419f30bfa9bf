import { declaredOperation, type Operation } from '../../../protocol/operations/operation.ts';
import { type Content, rolesOf } from '../../../protocol/operations/roles-of-fields.ts';
import { Limits } from '../../../protocol/constants.ts';
import { arrayLength, headerBytes, msgpackEnd, opOf, strLength } from '../../bytes/msgpack-in-place.ts';

/** As deep as values may lie in the steps of a transaction. */
const MAX_DEPTH = Limits.maxValueDepth + 8;
const NIL = 0xc0;

/** What a request is about. */
export const Reach = {
  /** The names and keys that `Subjects` lists. */
  named: 0,
  /** Any data: it lists names, or its operation is not a built-in one. */
  anything: 1,
  /** It reads no data, or reads for a transaction, which has waited for the client's writes as a whole. */
  nothing: 2,
} as const;
export type Reach = (typeof Reach)[keyof typeof Reach];

/** Where the requests of an operation have their names. */
interface Plan {
  readonly reach: Reach;
  readonly isWrite: boolean;
  /** Tells equal names of different data types apart. */
  readonly seed: number;
  /** One for each field on the wire, up to the last one that matters. */
  readonly roles: readonly (Content | 'wait')[];
  /** Whether a key follows the first name. */
  readonly hasKey: boolean;
  /** Whether it takes something from the stack or queue of its first name, and may find nothing. */
  readonly takes: boolean;
}

const UNKNOWN: Plan = {
  reach: Reach.anything,
  isWrite: false,
  seed: 0,
  roles: [],
  hasKey: false,
  takes: false,
};
const plans = new Map<number, Plan>();

/**
 * Reads the names and keys of an encoded request, as the declaration of its operation describes them. One instance is reused, so
 * that a call allocates nothing.
 *
 * A subject has up to three slots, which are 30-bit hashes: a key, the calls about its whole name, and the calls about any part of
 * that name. Two requests concern the same data if one `marks` a slot that the other `meets`.
 */
export class Subjects {
  readonly marks: number[] = [];
  readonly meets: number[] = [];
  /** How many elements of `marks` and of `meets` belong to the latest request. */
  count = 0;
  /** Whether the latest request is a query that waits for a change. */
  waits = false;

  /** Reads the request in `bytes[start, end)`. */
  read(bytes: Uint8Array, start: number, end: number): Reach {
    this.count = 0;
    this.waits = false;
    const plan = planOf(opOf(bytes, start, end));
    if (plan.reach === Reach.named) this.#addFields(plan, bytes, start, end);
    return plan.reach;
  }

  #addFields({ roles, seed, hasKey }: Plan, bytes: Uint8Array, start: number, end: number): void {
    const count = Math.min(roles.length, arrayLength(bytes, start, end) - 1);
    let at = start + headerBytes(bytes[start]!);
    for (let i = 0; i < count; i++) {
      // The operation's number is usually one byte.
      at = bytes[at]! < 0x80 ? at + 1 : msgpackEnd(bytes, at, end, MAX_DEPTH);
      if (at < 0) return;
      const role = roles[i];
      if (role === 'own') this.#addName(seed, bytes, at, end, hasKey);
      else if (role === 'wait') this.waits = bytes[at] !== NIL && bytes[at] !== 0;
      else if (role === 'steps' || role === 'requests') this.#addEach(role, seed, bytes, at, end);
    }
  }

  #addEach(role: 'steps' | 'requests', seed: number, bytes: Uint8Array, list: number, end: number): void {
    let at = list + headerBytes(bytes[list]!);
    for (let left = arrayLength(bytes, list, end); left > 0 && at >= 0; left--) {
      if (role === 'steps') this.#addName(seed, bytes, at + headerBytes(bytes[at]!), end, true);
      else {
        const plan = planOf(opOf(bytes, at, end));
        if (plan.isWrite && !plan.roles.includes('requests')) this.#addFields(plan, bytes, at, end);
      }
      at = msgpackEnd(bytes, at, end, MAX_DEPTH);
    }
  }

  #addName(seed: number, bytes: Uint8Array, at: number, end: number, hasKey: boolean): void {
    const nameEnd = textEnd(bytes, at, end);
    if (nameEnd < 0) return;
    const hash = hashOf(seed, bytes, at + headerBytes(bytes[at]!), nameEnd);
    const whole = slotOf(hash);
    const anyPart = whole ^ 1;
    const keyEnd = hasKey ? textEnd(bytes, nameEnd, end) : -1;
    const own =
      keyEnd < 0 ? whole : slotOf(hashOf(~hash, bytes, nameEnd + headerBytes(bytes[nameEnd]!), keyEnd));
    const { marks, meets, count } = this;
    marks[count] = anyPart;
    marks[count + 1] = own;
    meets[count] = keyEnd < 0 ? anyPart : whole;
    meets[count + 1] = own;
    this.count = count + 2;
  }
}

/** Returns the slot of the name from which the command in `bytes[start, end)` takes something; -1 if it takes nothing. */
export function sourceSlotOf(bytes: Uint8Array, start: number, end: number): number {
  const { takes, seed } = planOf(opOf(bytes, start, end));
  const at = takes ? msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0) : -1;
  const nameEnd = at < 0 ? -1 : textEnd(bytes, at, end);
  return nameEnd < 0 ? -1 : slotOf(hashOf(seed, bytes, at + headerBytes(bytes[at]!), nameEnd));
}

function planOf(op: number): Plan {
  let plan = plans.get(op);
  if (plan !== undefined) return plan;
  const operation = declaredOperation(op);
  if (operation === undefined) return UNKNOWN;
  plans.set(op, (plan = newPlan(operation)));
  return plan;
}

function newPlan(operation: Operation): Plan {
  const { sends, table, right, needsNoPermission } = operation;
  const declared = rolesOf(operation);
  const isWrite = right === 'write';
  // A program's table need not name all data that an operation touches, nor say that a query waits.
  if (table.isCustom === true) return UNKNOWN;
  if (needsNoPermission === true || (!isWrite && declared?.includes('requests') === true))
    return { ...UNKNOWN, reach: Reach.nothing };
  if (declared === null || declared.includes('prefix')) return UNKNOWN;
  const roles = declared.map((role, i) => (sends[i]!.name === 'waitMs' ? 'wait' : role));
  const type = Buffer.from(table.keeps);
  return {
    reach: Reach.named,
    isWrite,
    seed: hashOf(0x811c9dc5, type, 0, type.length),
    roles: roles.slice(0, roles.findLastIndex((role) => role !== 'none' && typeof role === 'string') + 1),
    hasKey: sends[1]?.name === 'key' && sends[1].isOptional !== true,
    takes: isWrite && operation.empty !== undefined && roles[0] === 'own',
  };
}

function textEnd(bytes: Uint8Array, at: number, end: number): number {
  const length = at < end ? strLength(bytes, at, end) : -1;
  return length < 0 ? -1 : at + headerBytes(bytes[at]!) + length;
}

/** FNV-1a. */
function hashOf(seed: number, bytes: Uint8Array, start: number, end: number): number {
  let hash = seed | 0;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash;
}

/** Mixes the bits, because the hashes of `user1` and `user2` differ in few. V8 stores 30 bits without allocating. */
function slotOf(hash: number): number {
  return Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) >>> 2;
}
