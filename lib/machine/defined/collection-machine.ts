import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { readMap, writeMap } from '../../bytes/keyed/keyed-snapshot.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { KeyedStore } from '../../bytes/keyed/keyed-store.ts';
import { encodeAnswer, encodeResult } from './machine-answers.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import { writeText } from '../../bytes/msgpack-in-place.ts';
import type {
  ApplyMeta,
  ChangeMeta,
  SnapshotView,
  StateMachine,
  TickMeta,
  NamedCall,
} from '../state-machine.ts';
import { type CollectionAccess, type Collection, KeyedCollection } from './collection.ts';
import { CommandError } from './command-error.ts';
import { DueTime, synchronous } from './program-calls.ts';
import { readInput } from './read-input.ts';

type State = Readonly<Record<string, Collection<unknown>>>;
type Call = (state: State, input: unknown, meta: ApplyMeta) => unknown;
type Calls = Readonly<Record<string, Call>>;
type Waits = Readonly<Record<string, (state: State, input: unknown) => number>>;

/** A definition that `defineMachine` has checked. */
export interface CollectionDefinition {
  readonly name: string;
  readonly version: number;
  readonly oldestVersion?: number | undefined;
  readonly collections: Readonly<Record<string, unknown>>;
  readonly commands: Calls;
  readonly queries: Calls;
  readonly waits?: Waits | undefined;
  readonly makesRoom?: readonly string[] | undefined;
  readonly dueMs?: ((state: State) => number | null) | undefined;
  readonly tick?: ((state: State, meta: TickMeta) => unknown) | undefined;
}

/**
 * A snapshot, with each map in the format of `keyed-snapshot.ts`:
 * ```
 * | format u32 | collections u32 | then for each collection
 * | nameBytes u32 | name … | map … |
 * ```
 */
const FORMAT = 1;
const MAX_NAME_BYTES = 1024;

/**
 * A machine whose state is collections. Commands and queries are msgpack: `[name, input]`, or the name alone. If a
 * command throws, its changes are undone.
 */
export class CollectionMachine implements StateMachine {
  readonly name: string;
  readonly version: number;
  readonly oldestVersion: number;
  readonly keeps: readonly string[] = [];
  readonly heapBytes: number = 0;
  readonly calls: readonly NamedCall[];
  // Absent if they are not defined, because nodes check whether the methods exist.
  readonly dueMs?: () => number | null;
  readonly tick?: (meta: TickMeta) => void;
  readonly makesRoom?: NonNullable<StateMachine['makesRoom']>;
  readonly waitMs?: NonNullable<StateMachine['waitMs']>;
  readonly #definition: CollectionDefinition;
  readonly #access: CollectionAccess = { mode: 'none' };
  #store!: KeyedStore;
  #maps!: ReadonlyMap<string, KeyedMap>;
  #state!: State;
  #due: DueTime | null = null;

  /** @param op the number of the part, if this is one */
  constructor(definition: CollectionDefinition, op?: number) {
    this.name = definition.name;
    this.version = definition.version;
    this.oldestVersion = definition.oldestVersion ?? definition.version;
    const part = op === undefined ? {} : { part: { name: definition.name, op } };
    this.calls = [
      ...Object.keys(definition.commands).map((name) => ({ name, right: 'write' as const, ...part })),
      ...Object.keys(definition.queries).map((name) => ({ name, right: 'read' as const, ...part })),
    ];
    this.#definition = definition;
    this.#begin(new KeyedStore());
    const { makesRoom, waits = {}, dueMs, tick } = definition;
    if (makesRoom !== undefined)
      this.makesRoom = (bytes, start, end) =>
        makesRoom.includes(this.#callIn(bytes, start, end)[0] as string);
    if (Object.keys(waits).length > 0)
      this.waitMs = (bytes, start, end) => {
        const [name, input] = this.#callIn(bytes, start, end) as [string, unknown];
        return Object.hasOwn(waits, name) ? this.#with('read', () => waits[name]!(this.#state, input)) : 0;
      };
    if (dueMs === undefined || tick === undefined) return;
    const due = new DueTime(() => this.#with('read', () => dueMs(this.#state)));
    this.#due = due;
    this.dueMs = () => due.get();
    this.tick = (meta) => {
      due.forget();
      this.#with('write', () => synchronous('tick', tick(this.#state, meta)));
    };
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number {
    const store = this.#store;
    const before = out.position;
    this.#access.mode = 'write';
    store.begin();
    try {
      const { run, input } = this.#find(this.#definition.commands, 'command', bytes, start, end);
      out.bytes(encodeResult(synchronous('a command', run(this.#state, input, meta))));
      store.commit();
      this.#due?.forget();
      return Status.ok;
    } catch (error) {
      store.rollback();
      // Memory and stack size differ between nodes, so after such an error this node cannot give the same answer as the
      // others.
      if (isExhaustion(error)) throw error;
      out.position = before;
      writeText(out, CommandError.is(error) ? error.message : `The command failed: ${String(error)}`);
      return Status.badCommand;
    } finally {
      this.#access.mode = 'none';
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
    try {
      const { run, input } = this.#find(this.#definition.queries, 'query', bytes, start, end);
      out.bytes(encodeAnswer(synchronous('a query', run(this.#state, input, meta))));
      return Status.ok;
    } catch (error) {
      if (!CommandError.is(error)) throw error;
      writeText(out, error.message);
      return Status.badCommand;
    } finally {
      this.#access.mode = 'none';
    }
  }

  counts(): Readonly<Record<string, number>> {
    let keys = 0;
    let bytes = 0;
    for (const map of this.#maps.values()) {
      keys += map.count;
      bytes += map.bytes;
    }
    return { keys, key_and_value_bytes: bytes, allocated_bytes: this.#store.allocatedBytes };
  }

  /** Takes constant time: pages are shared, and copied when they change while the view is open. */
  snapshot(): SnapshotView {
    const view = this.#store.view();
    const names = [...this.#maps.keys()];
    return {
      *chunks() {
        const out = new ByteWriter(MAX_NAME_BYTES);
        yield out.u32(FORMAT).u32(names.length).take();
        for (const [index, name] of names.entries()) {
          const text = Buffer.from(name);
          yield out.u32(text.length).bytes(text).take();
          yield* writeMap(view.maps[index]!);
        }
      },
      release() {
        view.release();
      },
    };
  }

  /** Keeps the old collections until the new ones are complete. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new ChunkReader(chunks);
    const store = new KeyedStore();
    const maps = this.#mapsOf(store);
    try {
      for (let left = await readCount(reader); left > 0; left--) {
        const length = await reader.u32();
        if (length > MAX_NAME_BYTES) throw damaged('the name of a collection is too long');
        await reader.fill(length);
        const name = reader.buffer.toString('utf8', reader.at, reader.at + length);
        reader.at += length;
        const map = maps.get(name);
        if (map === undefined)
          throw new CordwoodError(
            'MACHINE_FAILED',
            `The data has a collection "${name}", which machine "${this.name}" does not define. ` +
              'Add it to `collections` again, even if no command uses it.',
          );
        await readMap(reader, map);
      }
      if (!(await reader.atEnd())) throw damaged('bytes after the last collection');
    } finally {
      await reader.close();
    }
    this.#begin(store, maps);
  }

  #with<T>(mode: 'read' | 'write', run: () => T): T {
    this.#access.mode = mode;
    try {
      return run();
    } finally {
      this.#access.mode = 'none';
    }
  }

  #begin(store: KeyedStore, maps = this.#mapsOf(store)): void {
    this.#store = store;
    this.#maps = maps;
    const collections = [...maps].map(([name, map]) => [name, new KeyedCollection(map, this.#access)]);
    this.#state = Object.freeze(Object.fromEntries(collections) as State);
    this.#due?.forget();
  }

  /** Creates empty maps, in an order that does not depend on the definition's. */
  #mapsOf(store: KeyedStore): ReadonlyMap<string, KeyedMap> {
    const names = Object.keys(this.#definition.collections).sort();
    return new Map(names.map((name) => [name, store.map()]));
  }

  /** Returns the call in a decoded command or query: `[name, input]`, or the name alone. */
  protected callOf(decoded: unknown): unknown {
    return decoded;
  }

  #callIn(bytes: Uint8Array, start: number, end: number): readonly unknown[] {
    const call = this.callOf(readInput(bytes, start, end));
    return Array.isArray(call) && call.length <= 2 ? call : [call];
  }

  #find(
    calls: Calls,
    kind: 'command' | 'query',
    bytes: Uint8Array,
    start: number,
    end: number,
  ): { run: Call; input: unknown } {
    const [name, input] = this.#callIn(bytes, start, end);
    if (typeof name === 'string' && Object.hasOwn(calls, name)) return { run: calls[name]!, input };
    const known = Object.keys(calls).join(', ') || 'none';
    const found = typeof name === 'string' ? `There is no ${kind} ${JSON.stringify(name)}` : `Not a ${kind}`;
    throw new CommandError(`${found}. Send [name, input] with one of these names: ${known}.`);
  }
}

/** Reads the beginning of a snapshot, and returns how many collections follow. */
async function readCount(reader: ChunkReader): Promise<number> {
  // Earlier versions wrote nothing at all for a machine without collections.
  if (await reader.atEnd()) return 0;
  const format = await reader.u32();
  if (format !== FORMAT) throw damaged(`format ${format} of the collections is unknown`);
  return reader.u32();
}

/** For callers other than nodes. */
const NO_CHANGE: ChangeMeta = { index: 0, timeMs: 0, revision: 0 };

/** Whether an error comes from a lack of stack or memory, and may therefore have occurred on this node only. */
function isExhaustion(error: unknown): boolean {
  return error instanceof RangeError && /call stack|allocation failed|out of memory/i.test(error.message);
}
