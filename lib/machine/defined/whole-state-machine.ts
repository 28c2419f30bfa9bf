import { isDeepStrictEqual } from 'node:util';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { badArgument, CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { isPlainObject } from '../../../protocol/msgpack/encodable.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import {
  type ApplyMeta,
  type ChangeMeta,
  type MachineVersion,
  NO_CHANGE,
  type SnapshotView,
  type StateMachine,
  type TickMeta,
} from '../state-machine.ts';
import { CommandError } from '../faults/command-error.ts';
import { DefinedMachine, synchronous } from './defined-machine.ts';
import { encodeAnswer, encodeResult } from './machine-answers.ts';
import { QueryFacts } from './command-facts.ts';
import type { CommandMeta, QueryMetadata } from './machine-types.ts';
import { readInput } from './read-input.ts';
import { assertValuesOnly, decodeState, encodeSaved, encodeState, StateMemory } from './saved-state.ts';
import { offerChunks } from '../shared/snapshot-chunks.ts';

/**
 * The definition of a machine for `defineMachine`. Commands, queries, results and states can be anything that msgpack
 * can represent.
 */
export interface MachineDefinition<State, Command, Query, Result, Answer> {
  /**
   * Stored with the machine's data. A node refuses the data of a machine with another name, so never change it. 1 to
   * 255 bytes.
   */
  readonly name: string;
  /**
   * The machine's version. Increase it when the format of the saved state or the behaviour of a command changes
   * (docs/embedding.md, "Changing a machine").
   */
  readonly version: number;
  /** The oldest version whose saved states `load` understands. Default: `version`. */
  readonly oldestVersion?: number | undefined;
  /** Returns the state of a new cluster. */
  readonly initial: () => State;
  /**
   * Changes `state` in place and returns the caller's result. It runs on every replica and must have the same effect on
   * all of them: it may use no clock but `meta.timeMs`, no randomness, no I/O, and no iteration in an order that may
   * differ.
   *
   * `command` is what the client sent, of any shape: check it, and throw a `CommandError` if it is not valid. **Any
   * other error stops the node** (and every node of the cluster, because they all run the same command): after such an
   * error it is unknown how much of the command was applied. A result that msgpack cannot represent (a `Map`, a
   * function, a bigint) stops the node too.
   */
  readonly apply: (state: State, command: Command, meta: CommandMeta) => Result;
  /**
   * Answers a query, and must not change anything. It may throw a `CommandError`; any error it throws is sent only to
   * the client that asked.
   */
  readonly query: (state: State, query: Query, meta: QueryMetadata) => Answer;
  /**
   * Returns whether a command only removes or modifies data, without adding any. The cluster accepts such commands
   * even when disks or memory are nearly full, so that clients can free space. A thrown error is treated as false.
   * Default: false for every command.
   */
  readonly makesRoom?: ((command: Command) => boolean) | undefined;
  /** Returns when to call `tick` next, in milliseconds since 1970; null if nothing is due. Called after each change. */
  readonly dueMs?: ((state: State, meta?: Pick<CommandMeta, 'version'>) => number | null) | undefined;
  /**
   * Does whatever is due at `meta.timeMs`, under the same rules as `apply`. Every replica calls it at the same place in
   * the log. Each new leader also causes one call (`meta.newLeader`), whether or not anything is due. Any error stops
   * the node, because this form of machine cannot roll changes back.
   */
  readonly tick?: ((state: State, meta: TickMeta & CommandMeta) => void) | undefined;
  /**
   * Converts the state to something that msgpack can represent: plain objects, arrays, strings, numbers, booleans,
   * null, `Uint8Array`, `Date`. Default: the state itself. Needed for `Map`, `Set`, `Buffer`, classes, objects without
   * a prototype, bigint, and objects that are referenced twice. Without it, such a state cannot be saved: the node
   * makes no snapshots, keeps all log entries, and writes the reason to its log.
   */
  readonly save?: ((state: State) => unknown) | undefined;
  /**
   * Rebuilds the state from the result of `save` in a machine of that `version`. If it throws, the node stops with
   * `MACHINE_FAILED`.
   */
  readonly load?: ((saved: unknown, version: number) => State) | undefined;
}

export type WholeStateDefinition = MachineDefinition<unknown, unknown, unknown, unknown, unknown>;

const SNAPSHOT_CHUNK_BYTES = 256 * 1024;

/** A machine whose state is one JavaScript value. Each snapshot encodes all of it at once. */
export class WholeStateMachine extends DefinedMachine implements StateMachine {
  readonly versions: readonly MachineVersion[];
  readonly #definition: WholeStateDefinition;
  readonly #memory = new StateMemory();
  #state: unknown;

  /** @throws TypeError if the initial state cannot be saved and loaded */
  constructor(definition: WholeStateDefinition) {
    super(definition.name, definition.version, definition.oldestVersion);
    this.#definition = definition;
    this.#state = this.#savedAndLoaded(definition.initial());
    const { makesRoom, dueMs, tick } = definition;
    this.versions = [
      { prefix: '', version: this.version, hasTimers: tick !== undefined, savesEarlier: false },
    ];
    if (makesRoom !== undefined)
      this.makesRoom = (bytes, start, end) => makesRoom(readInput(bytes, start, end));
    if (dueMs !== undefined && tick !== undefined)
      this.setTimers(
        (meta) => dueMs(this.#state, meta),
        (meta) => tick(this.#state, this.#withVersion({ ...meta }, tick.length > 1)),
      );
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number {
    const { index, timeMs } = meta;
    this.changed();
    // All commands of an entry share one `meta` object. A state that stored this object twice could not be saved, so
    // each command gets a copy.
    const run = (): unknown => {
      const command = this.readCommand(bytes, start, end);
      const result = this.#definition.apply(
        this.#state,
        command,
        this.#withVersion({ index, timeMs }, this.#definition.apply.length > 2),
      );
      // `instanceof`, as in `encodeResult` (that file explains why): a promise from another realm has always been
      // treated as an object.
      return result instanceof Promise ? synchronous('a machine', result) : result;
    };
    return this.#answer(out, run, 'command');
  }

  query(
    bytes: Uint8Array,
    start: number,
    end: number,
    out: ByteWriter,
    meta: ChangeMeta = NO_CHANGE,
  ): number {
    const facts = new QueryFacts(meta, this.inForce.version);
    const run = (): unknown =>
      synchronous('a machine', this.#definition.query(this.#state, readInput(bytes, start, end), facts));
    return this.#answer(out, run, 'query');
  }

  snapshot(): SnapshotView {
    const bytes = this.#save(this.#state, this.#memory);
    function* chunks(): Generator<Uint8Array, void, undefined> {
      for (let at = 0; at < bytes.length; at += SNAPSHOT_CHUNK_BYTES) {
        yield bytes.subarray(at, at + SNAPSHOT_CHUNK_BYTES);
      }
    }
    return {
      bytesAtOnce: bytes.length,
      chunks: () => offerChunks(chunks()),
      release: () => this.#memory.giveBack(bytes),
    };
  }

  async restore(chunks: AsyncIterable<Uint8Array>, version: number): Promise<void> {
    const reader = new ChunkReader(chunks);
    // The state is decoded at once, so all of it must be in the reader's buffer.
    while (await reader.more());
    let saved: unknown;
    try {
      saved = decodeState(reader.buffer, reader.at, reader.at + reader.available);
    } catch {
      throw damaged(`the state of machine "${this.name}" is not msgpack`);
    }
    try {
      this.#state = this.#load(saved, version);
      this.changed();
    } catch (cause) {
      // The checksums of these bytes have been verified, so they are what `save` returned, and the error is in `load`.
      throw new CordwoodError('MACHINE_FAILED', `machine "${this.name}" threw in load: ${String(cause)}`, {
        cause,
      });
    }
  }

  /**
   * Saves and loads a state, so that one that cannot be saved is detected now and not at the first snapshot. Returns the
   * loaded copy, because `{ ...DEFAULTS }` shares its nested objects with every other machine of this process.
   */
  #savedAndLoaded(state: unknown): unknown {
    try {
      const saved = this.#save(state);
      const loaded = this.#load(decodeState(saved), this.version);
      if (!isDeepStrictEqual(decodeState(saved), decodeState(this.#save(loaded))))
        throw new TypeError(
          'saving the state that load() returns does not reproduce the data that was loaded',
        );
      // Without `load`, the saved form of a `Map` would become the state itself, and the first command would find no
      // `get`.
      if (this.#definition.load === undefined && !isPlainState(state))
        throw new TypeError('the state is not a plain object: define load() for it');
      // Check this last: by now it is certain that no object in the state contains itself.
      if (this.#definition.save === undefined) assertValuesOnly(state);
      return loaded;
    } catch (cause) {
      const message = `The state of machine "${this.name}" cannot be saved and loaded: ${messageOf(cause)}.`;
      throw badArgument(new TypeError(message, { cause }));
    }
  }

  /**
   * Adds a `version` that is not enumerable. It cannot be inherited as for collections, because a state that stores
   * `meta` must stay plain. That is slow, so it is left out for a first version that does not look at `meta`.
   */
  #withVersion<Meta extends object>(meta: Meta, isRead: boolean): Meta & { readonly version: number } {
    if (isRead || this.version > 1) Object.defineProperty(meta, 'version', { value: this.inForce.version });
    return meta as Meta & { readonly version: number };
  }

  #save(state: unknown, memory?: StateMemory): Uint8Array {
    const { save } = this.#definition;
    return save === undefined
      ? encodeState(state, memory)
      : encodeSaved(synchronous('save', save(state)), memory);
  }

  #load(saved: unknown, version: number): unknown {
    const { load } = this.#definition;
    if (load === undefined) return saved;
    const state = synchronous('load', load(saved, version));
    // `load` lacks a `return` for an old version. Stop now, because the next snapshot would replace the good one.
    if (state === undefined) throw new TypeError('load returned nothing');
    return state;
  }

  #answer(out: ByteWriter, run: () => unknown, kind: 'command' | 'query'): number {
    let result: unknown;
    try {
      result = run();
    } catch (error) {
      if (!CommandError.is(error)) throw error;
      return this.refuse(out, kind, error);
    }
    out.bytes(kind === 'command' ? encodeResult(result) : encodeAnswer(result));
    return Status.ok;
  }
}

/** Whether msgpack can decode to a state of this type. */
function isPlainState(state: unknown): boolean {
  return typeof state !== 'object' || state === null || Array.isArray(state) || isPlainObject(state);
}
