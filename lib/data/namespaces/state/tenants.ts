import { namespacePrefix } from '../../../../protocol/namespaces.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import type { Calendar, StateMachine, TickMeta } from '../../../machine/state-machine.ts';
import { topicOf, type Topics } from '../../../machine/topics.ts';

/** A namespace with its machine, and cached values that stay valid until the machine changes. */
export class Tenant {
  readonly name: string;
  readonly machine: StateMachine;
  commands = 0;
  queries = 0;
  /** See `CountedIds`. */
  idFloor = 0;
  /** Whether the machine has changed since `dueMs` was read. */
  isChanged = false;
  dueMs: number = Infinity;
  /** When its calendar wants to be asked. */
  calendarMs: number = -Infinity;
  /** −1: not known. */
  bytes = -1;
  readonly nameBytes: Uint8Array;
  /** See `Topics.scope`. */
  readonly scope: number;
  /** The next one whose name has the same hash. */
  next: Tenant | undefined;

  constructor(name: string, machine: StateMachine) {
    this.name = name;
    this.machine = machine;
    // A copy, because a short buffer would keep Node's whole pool alive.
    this.nameBytes = new Uint8Array(Buffer.from(name, 'latin1'));
    this.scope = topicOf(this.nameBytes, 0, this.nameBytes.length);
  }
}

const BUCKETS = 1024;
/** Even a calendar that has not changed is asked this often, because the wall clock may have been set back. */
const RECHECK_MS = 1000;

/**
 * All namespaces, in the order in which they were made. A node asks for timers after each entry, so only the
 * machines that have changed are asked again.
 */
export class Tenants implements Calendar {
  readonly byName: Map<string, Tenant> = new Map();
  readonly #buckets = new Array<Tenant | undefined>(BUCKETS).fill(undefined);
  #changed: Tenant[] = [];
  /** The one that is due first; null if none is, undefined if that is not known. */
  #first: Tenant | null | undefined = null;
  readonly #withCalendar = new Set<Tenant>();
  #calendarMs = Infinity;
  #checkedMs = -Infinity;

  /** Finds the one whose name is `bytes[start, end)`, without making a string. */
  find(bytes: Uint8Array, start: number, end: number): Tenant | undefined {
    search: for (let tenant = this.#buckets[bucketOf(bytes, start, end)]; tenant; tenant = tenant.next) {
      const { nameBytes } = tenant;
      if (nameBytes.length !== end - start) continue;
      for (let i = 0; i < nameBytes.length; i++) if (nameBytes[i] !== bytes[start + i]) continue search;
      return tenant;
    }
    return undefined;
  }

  add(tenant: Tenant): void {
    this.byName.set(tenant.name, tenant);
    this.#link(tenant);
    this.touch(tenant);
  }

  delete(tenant: Tenant): void {
    this.#settle();
    this.byName.delete(tenant.name);
    this.#withCalendar.delete(tenant);
    this.#first = undefined;
    this.#buckets.fill(undefined);
    for (const other of this.byName.values()) this.#link(other);
  }

  /** Called with each change of a machine. */
  touch(tenant: Tenant): void {
    tenant.bytes = -1;
    if (tenant.isChanged) return;
    tenant.isChanged = true;
    this.#changed.push(tenant);
  }

  dueMs(): number | null {
    this.#settle();
    if (this.#first === undefined) {
      this.#first = null;
      for (const tenant of this.byName.values())
        if (tenant.dueMs < (this.#first?.dueMs ?? Infinity)) this.#first = tenant;
    }
    return this.#first?.dueMs ?? null;
  }

  tick(meta: TickMeta, topics: Topics): void {
    this.#settle();
    for (const tenant of this.byName.values()) {
      if (!meta.newLeader && tenant.dueMs > meta.timeMs) continue;
      this.touch(tenant);
      topics.scope = tenant.scope;
      tenant.machine.tick?.(meta);
    }
    topics.scope = 0;
  }

  get isEmpty(): boolean {
    this.#settle();
    return this.#withCalendar.size === 0;
  }

  get nextMs(): number {
    this.#settle();
    return this.#calendarMs;
  }

  commandsAt(wallMs: number, clusterMs?: number): readonly Uint8Array[] {
    this.#settle();
    const checksAll = Math.abs(wallMs - this.#checkedMs) >= RECHECK_MS;
    if (!checksAll && wallMs < this.#calendarMs) return [];
    if (checksAll) this.#checkedMs = wallMs;
    const commands: Uint8Array[] = [];
    this.#calendarMs = Infinity;
    for (const tenant of this.#withCalendar) {
      if (checksAll || tenant.calendarMs <= wallMs) {
        const calendar = tenant.machine.calendar!;
        const own = readableCommands(calendar, wallMs, clusterMs);
        for (const command of own ?? [])
          commands.push(Buffer.concat([namespacePrefix(tenant.name), command]));
        if (own === null) tenant.calendarMs = wallMs + RECHECK_MS;
        // The commands may be refused, so ask the calendar again at once.
        else tenant.calendarMs = own.length > 0 ? -Infinity : calendar.nextMs;
      }
      this.#calendarMs = Math.min(this.#calendarMs, tenant.calendarMs);
    }
    return commands;
  }

  #settle(): void {
    if (this.#changed.length === 0) return;
    for (const tenant of this.#changed) {
      const { machine, dueMs: beforeMs } = tenant;
      tenant.isChanged = false;
      tenant.dueMs = machine.dueMs?.() ?? Infinity;
      const first = this.#first;
      if (first === tenant && tenant.dueMs > beforeMs) this.#first = undefined;
      else if (first !== undefined && tenant.dueMs < (first?.dueMs ?? Infinity)) this.#first = tenant;
      if (machine.calendar?.isEmpty === false) {
        this.#withCalendar.add(tenant);
        tenant.calendarMs = machine.calendar.nextMs;
        this.#calendarMs = Math.min(this.#calendarMs, tenant.calendarMs);
      } else this.#withCalendar.delete(tenant);
    }
    this.#changed = [];
  }

  #link(tenant: Tenant): void {
    const bucket = bucketOf(tenant.nameBytes, 0, tenant.nameBytes.length);
    tenant.next = this.#buckets[bucket];
    this.#buckets[bucket] = tenant;
  }
}

/** Returns null if the calendar needs a bad page. The schedules of other namespaces must not wait for that. */
function readableCommands(
  calendar: Calendar,
  wallMs: number,
  clusterMs?: number,
): readonly Uint8Array[] | null {
  try {
    return calendar.commandsAt(wallMs, clusterMs);
  } catch (error) {
    if (error instanceof UnreadablePage) return null;
    throw error;
  }
}

function bucketOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (hash * 31 + bytes[at]!) & (BUCKETS - 1);
  return hash;
}
