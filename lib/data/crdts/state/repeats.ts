import { copyOf, readU64, viewOf } from '../../../../protocol/byte-writer.ts';
import { MergedKind } from '../operations.ts';
import { ChangeOp, ChangeReader, REPLICA_AT } from './change-record.ts';
import type { MergeState } from './merge-state.ts';
import type { Position } from './position.ts';
import { type KnownReplica, REPLICA_BYTES, type Replicas } from './replicas.ts';
import type { Version } from './versions.ts';

const MAX_DISPLACED_BYTES: number = 4 << 20;
/** What a displaced value costs besides its position and its bytes. */
const OVERHEAD_BYTES = 320;

/** One node's execution of a request with an idempotency key. */
export interface Run {
  readonly node: number;
  /** By the clock of that node. */
  readonly timeMs: number;
  /** Its change record, without the value; empty if it changed nothing. */
  readonly change: Uint8Array;
  /** The stamp of the value that it replaced or removed; 0 if there was none. */
  readonly displacedMs: number;
  /** Whether it has turned out to be a repeat, and its node has dealt with that. */
  readonly isUndone: boolean;
}

/** The runs of one request, the earliest first. All others are repeats. */
export type Runs = readonly Run[];

type Place = Position & { readonly kind: MergedKind };

/** A change that undoes a repeat. */
export type Correction = Place &
  (
    | { readonly op: typeof ChangeOp.add; readonly by: bigint }
    | { readonly op: typeof ChangeOp.remove; readonly replaced: readonly Version[] }
    | {
        readonly op: typeof ChangeOp.put;
        readonly replaced: readonly Version[];
        readonly stamp: number;
        readonly value: Uint8Array;
      }
  );

/** Identifies a change, and the version that it wrote. */
type Dot = string;

function dotOf({ replica, number }: { replica: KnownReplica; number: number }): Dot {
  return `${replica.slot} ${number}`;
}

/**
 * The values that this node's latest keyed changes have replaced or removed, kept in case those changes turn
 * out to be repeats. The next local change of a key discards its value, which could otherwise reappear after
 * a second, deliberate removal.
 */
export class DisplacedValues {
  readonly #values = new Map<string, { readonly by: Dot; readonly value: Uint8Array }>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#values.size === 0;
  }

  keep(position: Position, by: Pick<Version, 'replica' | 'number'>, { bytes, start, end }: Version): void {
    const place = textOf(position);
    this.#values.set(place, { by: dotOf(by), value: copyOf(bytes, start, end) });
    this.#bytes += place.length + end - start + OVERHEAD_BYTES;
    for (const oldest of this.#values.keys()) {
      if (this.#bytes <= MAX_DISPLACED_BYTES) break;
      this.#delete(oldest);
    }
  }

  get(position: Position, by: Dot): Uint8Array | undefined {
    const kept = this.#values.get(textOf(position));
    return kept?.by === by ? kept.value : undefined;
  }

  forget(position: Position): void {
    this.#delete(textOf(position));
  }

  #delete(place: string): void {
    const kept = this.#values.get(place);
    if (kept === undefined) return;
    this.#values.delete(place);
    this.#bytes -= place.length + kept.value.length + OVERHEAD_BYTES;
  }
}

function textOf({ kind, name, key }: Position): string {
  return Buffer.concat([Uint8Array.of(kind, name.length), name, key]).toString('latin1');
}

/** Whether a node has the change of a run. `seenOf` returns the last change of a replica that the node has. */
export function isSeen(
  { change }: Run,
  replicas: Replicas,
  seenOf: (replica: KnownReplica) => number,
): boolean {
  return (
    change.length === 0 ||
    seenOf(replicas.at(change, REPLICA_AT)) >= readU64(change, REPLICA_AT + REPLICA_BYTES)
  );
}

function read(change: Uint8Array): ChangeReader {
  return new ChangeReader().read(change, viewOf(change), 0, change.length);
}

/**
 * The requests that have run at several nodes, and the corrections that leave only the effect of their first
 * runs. Only the node that ran a repeat corrects it: if other nodes removed its version too, that node could
 * not distinguish their removal from a client's.
 */
export class Repeats {
  readonly #state: MergeState;
  /** The versions that repeats have written, and those that they have replaced. */
  readonly #written = new Map<Dot, Run>();
  readonly #replaced = new Set<Dot>();

  constructor(state: MergeState, requests: Iterable<Runs>) {
    this.#state = state;
    for (const [, ...repeats] of requests)
      for (const repeat of repeats) {
        const [own, ...replaced] = this.#dotsOf(repeat);
        if (own !== undefined) this.#written.set(own, repeat);
        for (const dot of replaced) this.#replaced.add(dot);
      }
  }

  wrote(version: Version): boolean {
    return this.#written.has(dotOf(version));
  }

  /**
   * Returns the change that undoes this node's `repeat`, or null if there is none. The change of `first` must
   * have arrived.
   */
  correct(repeat: Run, first: Run, displaced: DisplacedValues): Correction | null {
    if (repeat.change.length === 0) return null;
    const { decisions, store } = this.#state;
    const change = read(repeat.change);
    const { bytes, decision, kind } = change;
    const name = bytes.subarray(change.nameAt, change.nameEnd);
    // Once a drop has settled, nobody knows which name it concerned.
    const mayBeDropped =
      decisions.settled > decision || decisions.hasDropped(kind, name, 0, name.length, decision);
    if (kind === MergedKind.counter)
      return mayBeDropped ? null : { kind, name, key: name.subarray(0, 0), op: ChangeOp.add, by: -change.by };

    const position = { kind, name, key: bytes.subarray(change.keyAt, change.keyEnd) };
    store.select(kind, name, 0, name.length);
    const versions = store.versions(bytes, change.keyAt, change.keyEnd);
    const [dot] = this.#dotsOf(repeat) as [Dot];
    const [firstDot] = this.#dotsOf(first);
    const own = versions.filter((version) => dotOf(version) === dot);
    const removal = (replaced: Version[]): Correction | null =>
      replaced.length === 0 ? null : { ...position, op: ChangeOp.remove, replaced };

    if (change.op === ChangeOp.put && own.length === 0) {
      // If a client removed the repeat's version, it meant to remove the first run's too. If a newer value
      // replaced the repeat's version, the first run has lost anyway.
      const isRemoved = versions.every((version) => dotOf(version) === firstDot || this.wrote(version));
      if (!isRemoved || mayBeDropped || this.#replaced.has(dot)) return null;
      return removal(versions.filter((version) => dotOf(version) === firstDot));
    }
    const displacer = this.#displacerOfLater(repeat, first);
    // A change may come without its key, as from a journal in the format without runs. Then a repeat can replace the first run itself.
    if (displacer === null && this.#replaced.has(firstDot!)) return null;
    if (displacer === null) {
      const [version] = own;
      if (version === undefined || versions.length === 1 || this.#replacesNoMore(repeat, first))
        return removal(own);
      // Two repeats may each have replaced the other's first run. If both were removed, no value would be left.
      const value = copyOf(version.bytes, version.start, version.end);
      return { ...position, op: ChangeOp.put, replaced: own, stamp: first.timeMs, value };
    }
    // If the displaced value is unknown, the repeat must stay. That value may have replaced the first run's,
    // so removing the repeat would leave the key empty.
    const value = mayBeDropped || displacer !== repeat ? undefined : displaced.get(position, dot);
    if (value === undefined) return null;
    return { ...position, op: ChangeOp.put, replaced: own, stamp: repeat.displacedMs, value };
  }

  /** Whether `first` has replaced all that `repeat` has. */
  #replacesNoMore(repeat: Run, first: Run): boolean {
    const [, ...byFirst] = this.#dotsOf(first);
    const [, ...byRepeat] = this.#dotsOf(repeat);
    return byRepeat.every((dot) => byFirst.includes(dot));
  }

  /** Returns the repeat that has displaced a value written after `first`: this one, or one that this one has replaced. */
  #displacerOfLater(repeat: Run, first: Run): Run | null {
    for (let run = repeat; ;) {
      const [, dot, ...others] = this.#dotsOf(run);
      if (dot === undefined) return null;
      const earlier = this.#written.get(dot);
      // Only the stamp of the valid version is known.
      if (earlier !== undefined && others.length > 0) return earlier;
      if (earlier === undefined)
        return run.displacedMs >= first.timeMs && !this.#dotsOf(first).includes(dot, 1) ? run : null;
      run = earlier;
    }
  }

  /** Returns the dot of a run's change, and then those of the versions that it replaced, the valid one first. */
  #dotsOf({ change: bytes }: Run): Dot[] {
    if (bytes.length === 0) return [];
    const change = read(bytes);
    const replaced = change.op === ChangeOp.add ? 0 : change.replaced;
    const places = [change.replicaAt, ...Array.from({ length: replaced }, (_, i) => change.replacedAt(i))];
    return places.map((at) =>
      dotOf({ replica: this.#state.replicas.at(bytes, at), number: change.numberAt(at) }),
    );
  }
}
