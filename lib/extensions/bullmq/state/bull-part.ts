import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { arrayLength, headerBytes, msgpackEnd, strLength } from '../../../bytes/msgpack-in-place.ts';
import {
  ATTACH,
  CLASSIFY,
  type CountedIds,
  DECODED_SIZE,
  FOOTPRINT,
  IDS,
  PAUSE_COMMANDS,
  PREFETCH,
  RUNS_STAGED,
  type SpaceUse,
  SUPPLIES,
  TOPIC_OF,
  WORK,
  LOSS,
  BUILT_IN_PARTS,
  type BuiltInPart,
} from '../../../machine/abilities.ts';
import { builtInPart } from '../../../machine/baseline.ts';
import type { LossHandling } from '../../../machine/loss-handling.ts';
import { type Footprint, NO_FOOTPRINT, RENEWAL_FOOTPRINT } from '../../../machine/write-holds.ts';
import type { MachinePart } from '../../../machine/combined/combine.ts';
import { CollectionPart, commandName } from '../../../machine/combined/define-part.ts';
import type { CollectionDefinition } from '../../../machine/defined/collection-machine.ts';
import { collection } from '../../../machine/defined/define-machine.ts';
import { readInput } from '../../../machine/defined/read-input.ts';
import { Level } from '../../../machine/level.ts';
import type { ApplyMeta, MachineContext, Stock, TickMeta } from '../../../machine/state-machine.ts';
import { decodedSize } from '../../../machine/defined/decoded-size.ts';
import { stagedBytes } from './adding.ts';
import * as bulkCommands from './bulk-commands.ts';
import { BULL_OP, BullLevel, type EventId, type Outlook } from './calls.ts';
import { IdleWorkers, supplies, topicOfQueue } from './idle-workers.ts';
import * as jobCommands from './job-commands.ts';
import * as largeCalls from './large-calls.ts';
import { unlessLost, UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import { CommandError } from '../../../machine/faults/command-error.ts';
import { callsIn, mayTake, readAhead, readCertain } from './damage/forecast.ts';
import { nameOfPlace } from './damage/lost-places.ts';
import { repair } from './damage/repair.ts';
import { SkippedContents } from './damage/skipped-contents.ts';
import * as queries from './queries.ts';
import * as queueCommands from './queue-commands.ts';
import { keyPart, type QueueRecord } from './records.ts';
import { RollCall } from './roll-call.ts';
import { spaceUseOf } from './space-use.ts';
import * as restoring from './restoring.ts';
import { firstOf, Store, type Tables } from './store.ts';
import { dueMs, tick } from './upkeep.ts';
import * as workerCommands from './worker-commands.ts';
import type { QueueReport } from '../../../../protocol/client/work-list.ts';
import type { WorkContext } from '../../../machine/work-context.ts';
import { SERVICE, type ServiceDefinition } from '../../../node/4-serve-requests/services/node-service.ts';
import { workHealth } from '../../../work-health/work-monitor.ts';
import { QueueReports } from './queue-reports.ts';
import { withFactory } from '../../../machine/factories.ts';
import { pauseNote } from '../../../operations/restore-notes.ts';
import { recogniseAcrossCopies } from '../../../util/across-copies.ts';

/*
 * The rules in this folder follow those of BullMQ's Redis store: see NOTICE.md.
 *
 * Logs are run again, and replicas of two releases run the same commands, so a rule never changes. Their version is the
 * level of the part (docs/internals/parts.md, "Levels"). To correct one, add an entry to `COMMANDS_BY_RULES`, and keep
 * the old behaviour where `store.rules` is below its number.
 */

/** The commands that each version of the rules has added, from version 1 on. */
export const COMMANDS_BY_RULES: readonly Rules[] = [
  { ...jobCommands, ...queueCommands, ...workerCommands },
  { ...bulkCommands, ...largeCalls },
  restoring,
  {},
  {},
];

/** Functions of a store and a queue, and of what the client sends after the queue's name. */
export type Commands = typeof jobCommands &
  typeof queueCommands &
  typeof workerCommands &
  typeof bulkCommands &
  typeof largeCalls &
  typeof restoring;
export type Queries = typeof queries;
type Rule = (store: Store, queue: QueueRecord, ...inputs: never[]) => unknown;
type Rules = Readonly<Record<string, Rule>>;

/** Longest wait of a query. */
const MAX_WAIT_MS = 60_000;
const NO_TIME: ApplyMeta = { index: 0, timeMs: 0 };

const TABLES: readonly (keyof Tables)[] = [
  'queues',
  'settings',
  'jobs',
  'contents',
  'lists',
  'children',
  'logs',
  'events',
  'metrics',
  'points',
  'schedulers',
  'successors',
  'leases',
  'leaseEnds',
  'general',
];
/** By `LostRange.owner`. */
const OWNERS = TABLES.toSorted();

const WAITS = {
  events(_store: Store, queue: QueueRecord, [ms, number]: EventId, waitMs: number): number {
    const isLater = queue.eventMs > ms || (queue.eventMs === ms && queue.events > number);
    return isLater && queue.events > queue.trimmedEvents ? 0 : Math.min(waitMs, MAX_WAIT_MS);
  },
  outlook(store: Store, queue: QueueRecord, seen: Outlook, waitMs: number): number {
    if (queue.revision !== seen[0]) {
      const [, hasJob, delayedUntil] = queries.outlook(store, queue, seen, waitMs);
      if (hasJob || delayedUntil !== seen[2]) return 0;
    }
    return Math.min(waitMs, MAX_WAIT_MS);
  },
};

/** The part with some versions of the rules. Tests use it to stand in for other releases. */
export class RulesPart extends CollectionPart {
  override readonly isStable: boolean = true;
  override readonly versions: readonly never[] = [];
  override readonly features: readonly string[];
  /** @internal */
  readonly [BUILT_IN_PARTS]: readonly BuiltInPart[] = builtInPart('bullmq');
  readonly #level: Level;
  readonly #node: {
    context: MachineContext | null;
    onFate: Store['onFate'];
    ownFloor: number;
    readonly idFloor: number;
  };
  /** For each level, all commands that exist at it. */
  readonly #commandsAt: readonly Rules[];
  readonly #idle: IdleWorkers;
  readonly #reports: QueueReports;
  /** @internal */
  readonly calendar: RollCall;

  constructor(byRules: readonly Rules[]) {
    const level = new Level(byRules.length);
    const node = {
      context: null as MachineContext | null,
      onFate: null as Store['onFate'],
      ownFloor: 0,
      get idFloor() {
        return Math.max(this.ownFloor, this.context?.idFloor ?? 0);
      },
    };
    const idle = new IdleWorkers();
    const reports = new QueueReports();
    const commandsAt = byRules.map((_, at) => Object.assign({}, ...byRules.slice(0, at + 1)) as Rules);
    const rollCall = new RollCall((look) => this.read((tables) => look(tables as unknown as Tables)));
    const save = (store: Store, call: string): void => {
      store.save();
      if (call === 'announce') rollCall.wake();
      idle.notice(store.queues);
      reports.notice(store);
    };
    const definition = {
      name: 'bullmq',
      version: 1,
      collections: Object.fromEntries(TABLES.map((name) => [name, collection()])),
      commands: callsOf(commandsAt.at(-1)!, level, save, node),
      queries: {
        ...callsOf(queries, level),
        rules: () => ({ inForce: level.inForce, newest: level.inForce }),
      },
      waits: callsOf(WAITS, level),
      dueMs,
      tick: (tables: Tables, meta: TickMeta): void => {
        const store = new Store(tables, meta, level.inForce, node.idFloor);
        store.onFate = node.onFate;
        tick(store, meta);
        store.save();
        idle.notice(store.queues);
      },
    };
    super(definition as unknown as CollectionDefinition, { op: BULL_OP });
    this.features = level.features;
    this.#level = level;
    this.#node = node;
    this.#commandsAt = commandsAt;
    this.#idle = idle;
    this.#reports = reports;
    this.calendar = rollCall;
    this.restoreFeatures([]);
  }

  override featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    const level = this.#level;
    const name = level.inForce === level.newest ? null : commandName(bytes, start, end);
    return name === null
      ? null
      : level.featureOf(this.#commandsAt.findIndex((all) => Object.hasOwn(all, name)) + 1);
  }

  override activate(feature: string): void {
    this.#setLevel(Math.max(this.#level.inForce, this.#level.in([feature])));
  }

  restoreFeatures(features: readonly string[]): void {
    this.#setLevel(this.#level.in(features));
    this.calendar.wake();
  }

  #setLevel(level: number): void {
    this.#level.inForce = level;
    this.commandsInForce = this.#commandsAt[level - 1] as never;
  }

  /** @internal A take says nothing of the jobs that it will get. So `Store.prefetch` follows the list of waiting jobs instead. */
  override [PREFETCH](): void {}

  /** @internal */
  override readonly [LOSS]: LossHandling = {
    // Limits and pauses decide whether a take reads a job, so that is not certain of a command in the log.
    reads: (bytes, start, end, damage) => {
      const name = queueIn(bytes, start, end);
      if (name === null) return;
      const calls = callsIn(commandName(bytes, start, end), bytes, start, end);
      try {
        this.look(name, (store, queue) => {
          readCertain(store, queue, calls);
          if (damage !== undefined) readAhead(store, queue, calls, damage, OWNERS);
        });
      } catch (error) {
        if (!CommandError.is(error)) throw error;
      }
    },
    takesJob: (bytes, start, end) => callsIn(commandName(bytes, start, end), bytes, start, end).some(mayTake),
    skipsValues: (owner) => OWNERS[owner] === 'contents',
    nameKeys: (range, isValue) => nameOfPlace(OWNERS[range.owner]!, range, isValue),
    discardsValues: true,
    discard: (ranges, revision) => {
      this.discardKeys(ranges, revision);
      if (revision === null) return null;
      this.repair(ranges, (state, loss) => {
        const tables = state as unknown as Tables;
        repair(tables, loss, (step) => {
          const store = new Store(tables, { ...NO_TIME, revision }, this.#level.inForce, this.#node.idFloor);
          step(store);
          store.save();
          this.#idle.notice(store.queues);
          tables.jobs.pager?.maintain();
        });
      });
      return null;
    },
  };

  override readonly makesRoom = (bytes: Uint8Array, start: number, end: number): boolean =>
    this[CLASSIFY](bytes, start, end) !== 'adds';

  /** @internal */
  [CLASSIFY](bytes: Uint8Array, start: number, end: number): SpaceUse {
    return spaceUseOf(commandName(bytes, start, end), end - start);
  }

  /** @internal */
  [RUNS_STAGED](bytes: Uint8Array, start: number, end: number): boolean {
    return commandName(bytes, start, end) === 'runStaged';
  }

  /** @internal */
  override [DECODED_SIZE](bytes: Uint8Array, start: number, end: number): number {
    const callId = this[RUNS_STAGED](bytes, start, end) ? keyIn(bytes, start, end, 1) : null;
    const own = decodedSize(bytes, start, end);
    if (callId === null) return own;
    const staged = this.read((tables) => stagedBytes(tables as unknown as Tables, callId));
    return own + decodedSize(staged, 0, staged.length);
  }

  /** @internal */
  [FOOTPRINT](bytes: Uint8Array, start: number, end: number): Footprint {
    const command = commandName(bytes, start, end);
    return command === 'extendLocks' || command === 'announce' ? RENEWAL_FOOTPRINT : NO_FOOTPRINT;
  }

  /** @internal */
  override [ATTACH](context: MachineContext, prefix: string): void {
    super[ATTACH](context, prefix);
    this.#idle.topics = context.topics;
    this.#node.context = context;
  }

  /** @internal */
  [PAUSE_COMMANDS](withNotes: boolean): Uint8Array[] {
    const names = this.read((tables) => [...(tables as unknown as Tables).queues.keys()]);
    const running = names.filter((name) => withNotes && !this.look(name, (_, queue) => queue.isPaused));
    const isMarked = this.#level.inForce >= BullLevel.conditions;
    return [
      ...names.map((name) => encodeValue([BULL_OP, 'pause', isMarked ? [name, true, true] : [name, true]])),
      ...running.map((name) => pauseNote('bullmq', name, isMarked)),
    ];
  }

  /** @internal It is the name of the queue. */
  override [TOPIC_OF](bytes: Uint8Array, start: number, end: number): number | null {
    const name = this.#idle.topics === null ? null : queueIn(bytes, start, end);
    return name === null ? null : topicOfQueue(name);
  }

  /** Idle workers wait for `[BULL_OP, 'take', [queue]]`. A wait for `[BULL_OP, 'announce', [queue, id]]` is a report to the roll call. */
  stock(bytes: Uint8Array, start: number, end: number): Stock | null {
    const command = commandName(bytes, start, end);
    if (command === 'announce') {
      const client = clientIn(bytes, start, end);
      return client && this.calendar.hear(...client);
    }
    const name = command === 'take' ? queueIn(bytes, start, end) : null;
    return name === null ? null : this.look(name, (store, queue) => this.#idle.stock(store, queue));
  }

  /** @internal */
  [SUPPLIES](bytes: Uint8Array, start: number, end: number): number {
    const command = commandName(bytes, start, end);
    const name = command === 'add' || command === 'batch' ? queueIn(bytes, start, end) : null;
    return name === null ? 0 : this.look(name, (store, queue) => supplies(store, queue, bytes, start, end));
  }

  /** @internal See `Store.onFate`. */
  observe(onFate: Store['onFate']): void {
    this.#node.onFate = onFate;
  }

  /** @internal Reads a queue, and changes nothing. */
  look<T>(name: string, look: (store: Store, queue: QueueRecord) => T): T {
    return this.read((tables) => {
      const store = new Store(tables as unknown as Tables, NO_TIME, this.#level.inForce);
      return look(store, store.queue(name));
    });
  }

  /** @internal */
  get [IDS](): CountedIds {
    const last = (): number =>
      this.read((tables) => {
        let id = this.#node.idFloor;
        for (const name of (tables as unknown as Tables).queues.keys()) {
          const store = new Store(tables as unknown as Tables, NO_TIME, this.#level.inForce);
          id = Math.max(id, store.queue(name).lastId);
        }
        return id;
      });
    return { last, setFloor: (id) => void (this.#node.ownFloor = id) };
  }

  /** @internal */
  get [SERVICE](): ServiceDefinition {
    return workHealth;
  }

  /** @internal */
  *[WORK]({ timeMs }: WorkContext): Generator<QueueReport> {
    let unreadable: UnreadablePage | undefined;
    for (let after: string | undefined; ;) {
      const page = this.read((tables) => {
        const store = new Store(
          tables as unknown as Tables,
          { index: 0, timeMs },
          this.#level.inForce,
          this.#node.idFloor,
        );
        const names = firstOf(store.tables.queues.keys({ after }), 100);
        after = names.at(-1);
        return names.map((name) => unlessLost(() => this.#reports.report(store, store.queue(name))));
      });
      if (page.length === 0) break;
      for (const report of page)
        if (report instanceof UnreadablePage) unreadable = report;
        else yield report;
    }
    if (unreadable !== undefined) throw unreadable;
  }

  /** The names get a prefix, because other parts have keys and bytes too. */
  override counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(
      Object.entries(super.counts()).map(([name, count]) => [`bullmq_${name}`, count]),
    );
  }
}
recogniseAcrossCopies(RulesPart, 'RulesPart');

/**
 * Keeps the queues of BullMQ, for `combine`. It needs no code of BullMQ. Programs reach it through
 * `createCordwoodBackend` of `cordwood/bullmq`.
 *
 * @example
 * const machine = combine({ name: 'jobs', parts: [new BullPart()] });
 */
export const BullPart: new () => MachinePart = class BullPart extends RulesPart {
  constructor() {
    super(COMMANDS_BY_RULES);
    if (new.target === BullPart) withFactory(this, () => new BullPart());
  }
};

/** Makes functions for a definition, whose input is `[queue, …]`. */
function callsOf(
  rules: Rules,
  level: Level,
  after?: (store: Store, call: string) => void,
  node = { idFloor: 0, context: null as MachineContext | null, onFate: null as Store['onFate'] },
): object {
  const callOf =
    (call: string, rule: Rule) =>
    (tables: Tables, [name, ...inputs]: never[], meta: ApplyMeta = NO_TIME): unknown => {
      const store = new Store(tables, meta, level.inForce, node.idFloor);
      store.onFate = node.onFate;
      if (node.context?.skipsLostValues === true) store.skipped = new SkippedContents(tables.contents);
      const result = rule(store, store.queue(keyPart(name)), ...inputs);
      after?.(store, call);
      return store.skipped === null ? result : store.skipped.answer(call, result);
    };
  return Object.fromEntries(Object.entries(rules).map(([name, rule]) => [name, callOf(name, rule)]));
}

/** Returns the client that a report names; null if it makes no sense. */
function clientIn(bytes: Uint8Array, start: number, end: number): [queue: string, id: string] | null {
  const [queue, id] = [queueIn(bytes, start, end), keyIn(bytes, start, end, 1)];
  return queue === null || id === null ? null : [queue, id];
}

/** Returns the queue that a command or query names; null if it makes no sense. */
function queueIn(bytes: Uint8Array, start: number, end: number): string | null {
  return keyIn(bytes, start, end, 0);
}

/**
 * Returns the input at `place` of a command or query; null unless it is a valid part of a key. The other inputs may be too
 * large for the heap, and are not decoded.
 */
function keyIn(bytes: Uint8Array, start: number, end: number, place: 0 | 1): string | null {
  if (arrayLength(bytes, start, end) !== 3) return null;
  const nameAt = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
  const inputAt = nameAt < 0 ? -1 : msgpackEnd(bytes, nameAt, end, 0);
  if (inputAt < 0 || arrayLength(bytes, inputAt, end) <= place) return null;
  const first = inputAt + headerBytes(bytes[inputAt]!);
  const at = place === 0 ? first : msgpackEnd(bytes, first, end, 0);
  if (at < 0 || strLength(bytes, at, end) < 0) return null;
  try {
    return keyPart(readInput(bytes, at, msgpackEnd(bytes, at, end, 0)));
  } catch {
    return null;
  }
}
