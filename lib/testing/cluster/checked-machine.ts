import { crc32 } from '../../../protocol/crc.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  type ApplyMeta,
  askMachine,
  type ChangeMeta,
  type SnapshotView,
  type StateMachine,
  type TickMeta,
} from '../../machine/state-machine.ts';

/** The optional members of a machine that are not observed. */
const PASSED_ON = [
  'features',
  'calendar',
  'featureOf',
  'makesRoom',
  'activate',
  'restoreFeatures',
  'isStable',
  'versions',
  'attach',
  'dueMs',
  'waitMs',
  'stock',
  'topicOf',
  'supplies',
] as const;
const NO_CHANGE: ChangeMeta = { index: 0, timeMs: 0, revision: 0 };

/** For each entry, a digest of each command and its answer, recorded by the first process that applied it. */
export type AppliedLog = Map<number, number[]>;

export interface AppliedEvents {
  /** Called before the first command of an entry runs. */
  onEntry(index: number): void;
  /** Called after a command of an entry has run. */
  onApplied(index: number): void;
}

/**
 * A state machine under observation: every replica must run the same commands with the same answers at the same index,
 * across all restarts.
 */
export class CheckedMachine implements StateMachine {
  readonly name: string;
  readonly version: number;
  readonly oldestVersion: number;
  // If the tested machine lacks this method, this one must lack it, too.
  readonly tick?: NonNullable<StateMachine['tick']>;
  readonly #inner: StateMachine;
  readonly #applied: AppliedLog;
  readonly #events: AppliedEvents;
  #index = 0;
  #position = 0;

  constructor(inner: StateMachine, applied: AppliedLog, events: AppliedEvents) {
    this.name = inner.name;
    this.version = inner.version;
    this.oldestVersion = inner.oldestVersion ?? inner.version;
    this.#inner = inner;
    this.#applied = applied;
    this.#events = events;
    for (const name of PASSED_ON) {
      const member = inner[name];
      if (member !== undefined)
        Reflect.set(this, name, typeof member === 'function' ? member.bind(inner) : member);
    }
    if (inner.tick !== undefined) this.tick = (meta) => this.#tick(meta);
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number {
    this.#enter(meta.index);
    const before = out.position;
    const status = this.#inner.apply(bytes, start, end, out, meta);
    const answer = crc32(out.buffer.subarray(before, out.position));
    const digest = crc32(bytes.subarray(start, end), (answer ^ status ^ (meta.revision ?? 0)) >>> 0);
    this.#compare(meta.index, digest);
    return status;
  }

  /** All replicas must call `tick` at the same points, with the same time and revision. */
  #tick(meta: TickMeta): void {
    this.#enter(meta.index);
    this.#inner.tick!(meta);
    this.#compare(meta.index, crc32(JSON.stringify(meta)));
  }

  #enter(index: number): void {
    if (index === this.#index) return;
    this.#index = index;
    this.#position = 0;
    this.#events.onEntry(index);
  }

  #compare(index: number, digest: number): void {
    let known = this.#applied.get(index);
    if (!known) this.#applied.set(index, (known = []));
    const place = this.#position++;
    if (place === known.length) known.push(digest);
    else if (known[place] !== digest) {
      throw new Error(
        `entry ${index}, command ${place}: another replica ran something else or answered otherwise`,
      );
    }
    this.#events.onApplied(index);
  }

  get pools(): readonly object[] | undefined {
    return this.#inner.pools;
  }

  prefetch(bytes: Uint8Array, start: number, end: number): void {
    this.#inner.prefetch?.(bytes, start, end);
  }

  lookAhead(bytes: Uint8Array, starts: Int32Array, count: number): boolean {
    return this.#inner.lookAhead?.(bytes, starts, count) ?? false;
  }

  query(
    bytes: Uint8Array,
    start: number,
    end: number,
    out: ByteWriter,
    meta: ChangeMeta = NO_CHANGE,
  ): number {
    return askMachine(this.#inner, bytes, start, end, out, meta);
  }

  snapshot(): SnapshotView {
    return this.#inner.snapshot();
  }

  async restore(chunks: AsyncIterable<Uint8Array>, version: number): Promise<void> {
    await this.#inner.restore(chunks, version);
    this.#index = 0;
  }
}
