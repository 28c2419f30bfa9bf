import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { readMap, writeMap } from '../../bytes/keyed/keyed-snapshot.ts';
import { KeyedStore } from '../../bytes/keyed/keyed-store.ts';
import { ADD_TO_DEFAULT, SERVER_MACHINE } from '../../util/default-machine.ts';
import { ATTACH, PREFETCH, LOSS, TIMER_TRACE, type TimerTrace, TOPIC_OF } from '../abilities.ts';
import type { LossHandling } from '../loss-handling.ts';
import {
  type ApplyMeta,
  type ChangeMeta,
  type MachineContext,
  type MachineVersion,
  type NamedCall,
  NO_CHANGE,
  type SnapshotView,
  type StateMachine,
  type TickMeta,
  thrownText,
} from '../state-machine.ts';
import { type CollectionAccess, KeyedCollection } from './collection.ts';
import { CommandError } from '../faults/command-error.ts';
import { DefinedMachine, synchronous } from './defined-machine.ts';
import { QueryFacts } from './command-facts.ts';
import { KeyTemplates } from './key-templates.ts';
import { encodeAnswer, encodeResult } from './machine-answers.ts';
import type {
  Collections,
  CollectionTypes,
  CommandFunctions,
  CommandMeta,
  QueryFunctions,
  ReadonlyCollections,
  WaitFunctions,
  WaitKeyFunctions,
} from './machine-types.ts';
import { writePlain } from './write-plain.ts';
import { readInput } from './read-input.ts';
import { isInRanges, type LostRange } from '../../bytes/keyed/discard.ts';
import { offerChunks } from '../shared/snapshot-chunks.ts';
import { blame, isBuiltIn, isExhaustion, isLocalFault, noteMistake } from '../faults/callback-faults.ts';
import { topicOfWaitKey } from './wait-keys.ts';

/** The definition of a machine whose state is collections, for `defineMachine`. */
export interface CollectionMachineDefinition<
  Types extends CollectionTypes,
  Commands extends CommandFunctions<Collections<Types>>,
  Queries extends QueryFunctions<ReadonlyCollections<Types>>,
> {
  /**
   * Stored with the machine's data. A node refuses the data of a machine with another name, so never change it. 1 to
   * 255 bytes.
   */
  readonly name: string;
  /**
   * The machine's version. Increase it when you add a command, a query or a collection, or change what one does. Once
   * all nodes run the new version, it is activated at the same log position on every node
   * (docs/embedding.md, "Changing a machine"). Default: 1.
   */
  readonly version?: number | undefined;
  /** The oldest version whose data this one can read. Default: `version`. */
  readonly oldestVersion?: number | undefined;
  /** The state, by name: `{ accounts: collection<Account>() }`. */
  readonly collections: Types;
  /**
   * The commands that clients can send. Each command runs on every node and must be deterministic: no clock other
   * than `meta.timeMs`, no randomness and no I/O. If a command throws, its changes are rolled back, and the caller
   * gets `BAD_COMMAND` with the error message.
   */
  readonly commands: Commands;
  /** The queries that clients can send. They must not change anything. Those of a new version are refused until it is active. */
  readonly queries?: Queries | undefined;
  /**
   * Enables long polling, by query name. Each function receives the collections, the query's input and the active `version`, and returns
   * how many milliseconds the query should wait for new data, or 0 to answer immediately. The function is called
   * again after each change, unless the query has an entry in `waitKeys`. Only queries at read level `local` wait. When the wait expires, the query is answered
   * from the current state.
   */
  readonly waits?: WaitFunctions<ReadonlyCollections<Types>, Queries> | undefined;
  /**
   * Names the entries for which a query waits, by query name: `({ id }) => ({ collection: 'docs', key: id })`. The query's
   * function in `waits` is then called again only after a write to those entries, so idle queries do not slow down other
   * commands. A change to any other entry may go unnoticed until the wait expires.
   */
  readonly waitKeys?: WaitKeyFunctions<ReadonlyCollections<Types>, Queries> | undefined;
  /**
   * The names of the commands that only remove or modify data, without adding any. The cluster accepts these
   * commands even when disks or memory are nearly full, so that clients can free space. Default: the commands that
   * have not been observed to add data.
   */
  readonly makesRoom?: readonly (keyof Commands & string)[] | undefined;
  /**
   * Returns when to call `tick` next, in milliseconds since 1970; null if nothing is due. Called after each change. While
   * it throws or returns anything else, the machine's timers are suspended, and the node reports `CALLBACK_FAILED`.
   */
  readonly dueMs?:
    | ((state: ReadonlyCollections<Types>, meta?: Pick<CommandMeta, 'version'>) => number | null)
    | undefined;
  /**
   * Does whatever is due at `meta.timeMs`, under the same rules as commands. Every replica calls it at the same place
   * in the log. Handle a limited number of items per call: if more is due, the next call follows soon. Each new leader
   * also causes one call (`meta.newLeader`), whether or not anything is due. If it throws, its changes are rolled
   * back, the node reports `CALLBACK_FAILED`, and the call is retried with a growing pause.
   */
  readonly tick?: ((state: Collections<Types>, meta: TickMeta & CommandMeta) => void) | undefined;
}

/** @internal What a discard has taken out of the collections with these `names`. */
export interface CollectionLoss {
  readonly names: ReadonlySet<string>;
  has(name: string, key: string): boolean;
}

type State = Collections<CollectionTypes>;
type Calls = QueryFunctions<State>;

export type CollectionDefinition = CollectionMachineDefinition<
  CollectionTypes,
  CommandFunctions<State>,
  QueryFunctions<ReadonlyCollections<CollectionTypes>>
>;

/**
 * A snapshot, with each map in the format of `keyed-snapshot.ts`:
 * ```
 * | format u32 | collections u32 | then for each collection
 * | nameBytes u32 | name … | map … |
 * ```
 */
const FORMAT = 1;
export const MAX_NAME_BYTES = 1024;
/** A prefetch decodes each call several times. For a larger call, that takes longer than reading the page. */
const MAX_PREFETCHED_CALL_BYTES = 8192;

/**
 * A machine whose state is collections. Commands and queries are msgpack: `[name, input]`, or the name alone. If a
 * command throws, its changes are undone.
 */
export class CollectionMachine extends DefinedMachine implements StateMachine {
  readonly heapBytes: number = 0;
  readonly calls: readonly NamedCall[];
  readonly versions: readonly MachineVersion[];
  readonly isStable: boolean = false;
  readonly waitMs?: NonNullable<StateMachine['waitMs']>;
  /** For a subclass with levels: the commands that exist so far. Others are refused like unknown ones. */
  protected commandsInForce: Calls | undefined;
  readonly #commands: CommandFunctions<State>;
  readonly #queries: Calls;
  readonly #waitKeys: NonNullable<CollectionDefinition['waitKeys']>;
  /** The names of the collections, in an order that does not depend on the definition's. */
  readonly #names: readonly string[];
  readonly #isPart: boolean;
  readonly #access: CollectionAccess = {
    mode: 'none',
    effects: null,
    topics: undefined,
    interned: new Map(),
    onKey: null,
    atCommit: undefined,
  };
  readonly #trace: { hasWritten: boolean | undefined } = { hasWritten: undefined };
  /** @internal */
  readonly [TIMER_TRACE]: TimerTrace = this.#trace;
  /** The numbers that the effects have for the commands, and for `tick`. */
  readonly #interned = new Map<string, number>();
  #internedTick = 0;
  #store = new KeyedStore();
  #maps!: readonly KeyedMap[];
  #state!: State;
  #templates!: KeyTemplates;

  /** @param op the number of the part, if this is one. Its commands and queries then begin with that number. */
  constructor(definition: CollectionDefinition, op?: number) {
    const { name, version = 1, commands, queries = {}, waits = {}, makesRoom, dueMs, tick } = definition;
    super(name, version, definition.oldestVersion);
    const part = op === undefined ? {} : { part: { name, op } };
    this.calls = [
      ...Object.keys(commands).map((name) => ({ name, right: 'write' as const, ...part })),
      ...Object.keys(queries).map((name) => ({ name, right: 'read' as const, ...part })),
    ];
    this.versions = [
      {
        prefix: '',
        version,
        commands: Object.keys(commands),
        queries: Object.keys(queries),
        hasTimers: tick !== undefined,
        savesEarlier: true,
      },
    ];
    this.#commands = commands;
    this.#queries = queries;
    this.#waitKeys = definition.waitKeys ?? {};
    this.#names = Object.keys(definition.collections).sort();
    this.#isPart = op !== undefined;
    this.#use(this.#names.map(() => this.#store.map()));
    if (makesRoom !== undefined)
      this.makesRoom = (bytes, start, end) =>
        makesRoom.includes(this.#callIn(bytes, start, end)[0] as string);
    if (Object.keys(waits).length > 0)
      this.waitMs = (bytes, start, end) => {
        const [name, input] = this.#callIn(bytes, start, end) as [string, unknown];
        const { version, hasQuery } = this.inForce;
        if (!Object.hasOwn(waits, name) || !hasQuery(name)) return 0;
        try {
          const waitMs = this.#with('read', () =>
            synchronous('a wait', waits[name]!(this.#state, input, { version })),
          );
          // NaN and `true` are meant to wait but would not, so the client would silently poll in a tight
          // loop.
          if (Number.isNaN(waitMs) || (waitMs as unknown) === true)
            throw new TypeError(`a wait must return milliseconds, not ${waitMs}`);
          return waitMs;
        } catch (error) {
          throw blame(error, { machine: this, callback: `waits.${name}` });
        }
      };
    if (dueMs !== undefined && tick !== undefined)
      this.setTimers(
        (meta) => this.#askDue(() => dueMs(this.#state, meta)),
        (meta) => this.#runTick(() => tick(this.#state, Object.assign(new this.inForce.Facts(meta), meta))),
      );
  }

  #askDue(dueMs: () => number | null): number | null {
    const ask = (): { dueMs: number | null } | { error: unknown } => {
      try {
        return { dueMs: this.#with('read', dueMs) };
      } catch (error) {
        return { error };
      }
    };
    // The outcome decides when `tick` runs, so a page error must fail the call even if the user's `dueMs`
    // catches it.
    const { pager } = this.#store.pool;
    const outcome = pager === null ? ask() : pager.bad.strictly(ask);
    if ('error' in outcome) throw outcome.error;
    return outcome.dueMs;
  }

  #runTick(tick: () => unknown): unknown {
    const { effects } = this.#access;
    effects?.name(this.#internedTick);
    // Built-in data types skip the rollback, because an undoable deletion must read the old value.
    if (isBuiltIn(this)) return this.#with('write', tick);
    const store = this.#store;
    const writes = effects?.writes;
    const forgetWrites = effects?.savepoint();
    store.begin();
    try {
      this.#with('write', () => synchronous('tick', tick()));
      this.#trace.hasWritten = effects === null ? undefined : effects.writes !== writes;
      return undefined;
    } catch (error) {
      if (isLocalFault(this, error)) throw error;
      store.rollback();
      forgetWrites?.();
      throw blame(error, { machine: this, callback: 'tick', isUndone: true });
    } finally {
      store.commit();
    }
  }

  /** @internal */
  override [ATTACH](context: MachineContext, prefix: string): void {
    super[ATTACH](context, prefix);
    const { effects, topics } = context;
    if (Object.keys(this.#waitKeys).length > 0) this.#access.topics = topics;
    if (effects === null || this.isStable) return;
    this.#access.effects = effects;
    for (const name of this.#names) this.#access.interned.set(name, effects.intern(prefix + name));
    for (const name of Object.keys(this.#commands))
      this.#interned.set(name, effects.intern(`the command "${prefix}${name}"`));
    this.#internedTick = effects.intern(`${prefix}tick`);
    this.#use(this.#maps);
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number {
    const store = this.#store;
    const { effects } = this.#access;
    const before = out.position;
    this.#access.mode = 'write';
    this.#access.atCommit = null;
    store.begin();
    let command = '';
    try {
      const [name, input] = this.#callOf(this.readCommand(bytes, start, end));
      assertCall(this.commandsInForce ?? this.#commands, 'command', name);
      command = name;
      effects?.name(this.#interned.get(name)!);
      this.assertActive(name);
      const run = this.#commands[name]!;
      if (this.#templates.isLearning) this.#access.onKey = this.#templates.watch(name, input);
      const result = synchronous('a command', run(this.#state, input, new this.inForce.Facts(meta)));
      if (!writePlain(out, result)) out.bytes(encodeResult(result));
      store.commit();
      (this.#access.atCommit as CollectionAccess['atCommit'])?.();
      this.changed();
      return Status.ok;
    } catch (error) {
      store.rollback();
      effects?.undo();
      // Memory and stack size differ between nodes, so after such an error this node cannot give the same answer as the
      // others.
      const callback = command === '' ? 'apply' : `commands.${command}`;
      if (isExhaustion(error)) throw blame(error, { machine: this, callback });
      noteMistake(this, callback, error, 'request', bytes.subarray(start, end));
      out.position = before;
      if (CommandError.is(error)) return this.refuse(out, 'command', error);
      return this.refuseFailed(out, `The command failed: ${thrownText(error)}`);
    } finally {
      this.#access.mode = 'none';
      this.#access.onKey = null;
      this.#access.atCommit = undefined;
    }
  }

  query(
    bytes: Uint8Array,
    start: number,
    end: number,
    out: ByteWriter,
    meta: ChangeMeta = NO_CHANGE,
  ): number {
    this.#access.mode = 'read';
    let query = '';
    try {
      const [name, input] = this.#callIn(bytes, start, end);
      assertCall(this.#queries, 'query', name);
      query = name;
      const { version, hasQuery } = this.inForce;
      if (!hasQuery(name)) throw this.#tooEarly(name);
      const run = this.#queries[name]!;
      if (this.#templates.isLearning) this.#access.onKey = this.#templates.watch(name, input);
      const answer = synchronous('a query', run(this.#state, input, new QueryFacts(meta, version)));
      if (!writePlain(out, answer)) out.bytes(encodeAnswer(answer));
      return Status.ok;
    } catch (error) {
      if (!CommandError.is(error))
        throw query === '' ? error : blame(error, { machine: this, callback: `queries.${query}` });
      return this.refuse(out, 'query', error);
    } finally {
      this.#access.mode = 'none';
      this.#access.onKey = null;
    }
  }

  /** @internal */
  [TOPIC_OF](bytes: Uint8Array, start: number, end: number): number | null {
    const { topics } = this.#access;
    if (topics === undefined) return null;
    let callback = 'waitKeys';
    try {
      const [name, input] = this.#callIn(bytes, start, end);
      if (typeof name !== 'string' || !Object.hasOwn(this.#waitKeys, name)) return null;
      callback = `waitKeys.${name}`;
      return topicOfWaitKey(synchronous('a wait key', this.#waitKeys[name]!(input)), this.#names, topics);
    } catch (error) {
      // Without a topic, the query is checked after each entry, which is slower but misses nothing.
      noteMistake(this, callback, error);
      return null;
    }
  }

  /** @internal */
  readonly [LOSS]: LossHandling = { discard: (ranges, revision) => this.discardKeys(ranges, revision) };

  /** @internal */
  protected discardKeys(ranges: readonly LostRange[], revision: number | null): null {
    if (revision !== null) this.#store.discard(ranges);
    return null;
  }

  /** @internal */
  [PREFETCH](bytes: Uint8Array, start: number, end: number): void {
    if (end - start > MAX_PREFETCHED_CALL_BYTES) return;
    const [name, input] = this.#callIn(bytes, start, end);
    if (
      typeof name === 'string' &&
      (Object.hasOwn(this.#commands, name) || Object.hasOwn(this.#queries, name))
    )
      this.#templates.prefetch(name, input);
  }

  get storedBytes(): number {
    return this.#store.storedBytes;
  }

  get pools(): readonly object[] {
    return [this.#store.pool];
  }

  counts(): Readonly<Record<string, number>> {
    let keys = 0;
    let bytes = 0;
    for (const map of this.#maps) {
      keys += map.count;
      bytes += map.bytes;
    }
    return { keys, key_and_value_bytes: bytes, allocated_bytes: this.#store.allocatedBytes };
  }

  /** Takes constant time: pages are shared, and copied when they change while the view is open. */
  snapshot(): SnapshotView {
    const view = this.#store.view();
    // Until this version is activated, the previous code must be able to read the snapshot. That code refuses
    // unknown collections, so empty ones are left out.
    const version = Math.max(this.inForce.version, this.oldestVersion);
    const isAhead = version < this.version;
    const saved = [...this.#names.entries()].filter(([index]) => !isAhead || this.#maps[index]!.count > 0);
    function* chunks(): Generator<Uint8Array, void, undefined> {
      const out = new ByteWriter(MAX_NAME_BYTES);
      yield out.u32(FORMAT).u32(saved.length).take();
      for (const [index, name] of saved) {
        const text = Buffer.from(name);
        yield out.u32(text.length).bytes(text).take();
        yield* writeMap(view.maps[index]!);
      }
    }
    return {
      version,
      chunks: () => offerChunks(chunks()),
      release() {
        view.release();
      },
    };
  }

  /** Keeps the old collections until the new ones are complete. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new ChunkReader(chunks);
    const store = new KeyedStore();
    store.pageLike(this.#store);
    const maps = this.#names.map(() => store.map());
    let hasOwnData = false;
    try {
      for (let left = await readCount(reader); left > 0; left--) {
        const length = await reader.u32();
        if (length > MAX_NAME_BYTES) throw damaged('the name of a collection is too long');
        await reader.fill(length);
        const name = reader.buffer.toString('utf8', reader.at, reader.at + length);
        reader.at += length;
        const map = maps[this.#names.indexOf(name)];
        if (map === undefined)
          throw new CordwoodError(
            'MACHINE_FAILED',
            `The data has a collection "${name}", which machine "${this.name}" does not define. ` +
              'Add it to `collections` again, even if no command uses it.',
          );
        hasOwnData = true;
        await readMap(reader, map);
      }
      if (!(await reader.atEnd())) throw damaged('there are unexpected bytes after the last collection');
    } catch (error) {
      // The node has verified the checksums, so unreadable data under the default machine's name must be that
      // machine's stacks.
      const isForeign = this.name === SERVER_MACHINE && !hasOwnData && CordwoodError.is(error);
      throw isForeign
        ? new CordwoodError(
            'INCOMPATIBLE_VERSION',
            `This data was written by the default machine. ${ADD_TO_DEFAULT}`,
            { cause: error },
          )
        : error;
    } finally {
      await reader.close();
    }
    this.#store = store;
    this.#use(maps);
  }

  /** Lets a subclass look at the collections between commands. */
  protected read<T>(look: (state: State) => T): T {
    return this.#with('read', () => look(this.#state));
  }

  /** @internal For a subclass that repairs its state after a discard. */
  protected repair(ranges: readonly LostRange[], change: (state: State, loss: CollectionLoss) => void): void {
    const loss: CollectionLoss = {
      names: new Set(ranges.map(({ owner }) => this.#names[owner]!)),
      has: (name, key) => isInRanges(ranges, this.#names.indexOf(name), Buffer.from(key)),
    };
    this.#with('write', () => change(this.#state, loss));
  }

  #with<T>(mode: 'read' | 'write', run: () => T): T {
    this.#access.mode = mode;
    try {
      return run();
    } finally {
      this.#access.mode = 'none';
    }
  }

  /** @param maps one for each of `#names` */
  #use(maps: readonly KeyedMap[]): void {
    this.#maps = maps;
    if (maps.length > 0) maps[0]!.memory.names = this.#names;
    this.#templates = new KeyTemplates();
    const collections = this.#names.map((name, i) => [
      name,
      new KeyedCollection(name, maps[i]!, this.#access),
    ]);
    this.#state = Object.freeze(Object.fromEntries(collections) as State);
    this.changed();
  }

  /** Returns the name and the input of a command or query. */
  #callIn(bytes: Uint8Array, start: number, end: number): readonly unknown[] {
    return this.#callOf(readInput(bytes, start, end));
  }

  #callOf(decoded: unknown): readonly unknown[] {
    if (this.#isPart && Array.isArray(decoded) && decoded.length === 3) return [decoded[1], decoded[2]];
    const call = this.#isPart ? (decoded as unknown[]).slice(1) : decoded;
    return Array.isArray(call) && call.length <= 2 ? call : [call];
  }

  /** @throws CommandError if the command must not run yet */
  protected assertActive(command: string): void {
    const { version, hasCommand } = this.inForce;
    if (version < this.version && !hasCommand(command)) throw this.#tooEarly(command);
  }

  #tooEarly(call: string): CommandError {
    return new CommandError(
      `"${call}" is new in version ${this.version} of "${this.name}", which begins once all nodes run it. Send it again then.`,
    );
  }
}

/** @throws CommandError unless `calls` has a function of that name */
function assertCall(calls: object, kind: 'command' | 'query', name: unknown): asserts name is string {
  if (typeof name === 'string' && Object.hasOwn(calls, name)) return;
  const known = Object.keys(calls).join(', ') || 'none';
  const found = typeof name === 'string' ? `There is no ${kind} ${JSON.stringify(name)}` : `Not a ${kind}`;
  throw new CommandError(`${found}. Send [name, input] with one of these names: ${known}.`);
}

/** Reads the beginning of a snapshot, and returns how many collections follow. */
async function readCount(reader: ChunkReader): Promise<number> {
  // The snapshot of a machine without collections may be empty.
  if (await reader.atEnd()) return 0;
  const format = await reader.u32();
  if (format !== FORMAT) throw damaged(`format ${format} of the collections is unknown`);
  return reader.u32();
}
