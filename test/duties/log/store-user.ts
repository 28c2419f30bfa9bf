import assert from 'node:assert/strict';
import { ackOf, type EntryId, type HardState, type Index } from '../../../lib/core/types.ts';
import type { Disk } from '../../../lib/log/disk/disk.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import {
  type AckChannel,
  defaultLogSizes,
  type LogEvents,
  type LogSizes,
  type LogStore,
  type LogWrite,
} from '../../../lib/log/log-store.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { recordChecksum } from '../../../protocol/record.ts';
import type { History } from '../support/history.ts';
import { type Claim, describeLog, describeRecovery, describeVote } from './auditor.ts';

export const SIZES: LogSizes = {
  ...defaultLogSizes,
  minSegmentBytes: 16 << 10,
  maxSegmentBytes: 16 << 10,
  fillBytes: 8 << 10,
  maxGroupBytes: 12 << 10,
  reserveBytes: 0,
  scrubIntervalMs: 0,
};

/** An implementation of `LogStore`, with the means to observe it. */
export interface StoreHost {
  readonly disk: Disk;
  readonly path: string;
  /** A channel that sends, and one that its owner has taken back. */
  readonly channels: Readonly<Record<'lent' | 'reclaimed', AckChannel>>;
  open(events: LogEvents): Promise<LogStore>;
  claim(claims: readonly Claim[]): void;
  until(what: string, isDone: () => boolean): Promise<unknown>;
}

export interface WriteSpec {
  readonly hardState?: HardState;
  readonly resetTo?: EntryId;
  readonly entries?: readonly [log: History, first: Index, last: Index];
  readonly ack?: 'lent' | 'reclaimed' | 'none';
}

/** The state after a write, and the frame of its ack. */
interface Written {
  readonly hardState: HardState;
  readonly lastIndex: Index;
  readonly checksum: number;
  readonly isDamaged: boolean;
  readonly ack?: string;
}

/** Uses a store as a driver does, and turns each of its reports into a claim about the disk. */
export class StoreUser {
  readonly host: StoreHost;
  store!: LogStore;
  durable = 0;
  acked = 0;
  failure: Error | null = null;
  /** By ticket. The first is what recovery has found. */
  #written: Written[] = [];
  #violation: Error | null = null;
  readonly #memory = new Uint8Array(new SharedArrayBuffer(256 << 10));
  #usedBytes = 0;

  private constructor(host: StoreHost) {
    this.host = host;
  }

  /** Calls `use` with an empty log. */
  static async run(host: StoreHost, use: (user: StoreUser) => Promise<void>): Promise<void> {
    openLogFiles(host.disk, host.path, { sizes: SIZES, owner: 0 }, true).engine.close();
    const user = new StoreUser(host);
    await user.open();
    await use(user).finally(() => user.store.close());
    if (user.#violation !== null) throw user.#violation;
  }

  /** The core takes everything that recovery reports as durable. */
  async open(): Promise<void> {
    const written: Written[] = (this.#written = []);
    this.durable = this.acked = 0;
    this.store = await this.host.open({
      onDurable: (ticket, _forMs, acked) => written === this.#written && this.#onDurable(ticket, acked),
      onFailure: (error) => (this.failure = error),
    });
    written.push(this.#recovered());
    this.host.claim([
      { durable: 'log', anyOf: [describeRecovery(this.store.recovery)] },
      { durable: 'snapshot', anyOf: [String(this.store.recovery.snapshot?.index ?? 0)] },
    ]);
  }

  /** Called when `rebuild` has replaced the log. */
  rebuilt(): void {
    this.#written.splice(-1, 1, this.#recovered());
    this.claimAll();
  }

  /** Queues the writes without waiting. */
  append(...specs: WriteSpec[]): void {
    const writes = specs.map((spec) => this.#prepare(spec));
    const acked = writes.filter((_, i) => specs[i]!.ack === 'lent');
    this.host.claim(
      acked.map(({ ticket, ack }) => ({
        ack: this.#written[ticket]!.ack!,
        needs: this.#claimsOf(ticket, ack!.term),
      })),
    );
    for (const write of writes) this.store.append(write);
  }

  async write(...specs: WriteSpec[]): Promise<void> {
    this.append(...specs);
    await this.reported();
  }

  async reported(): Promise<void> {
    const isDone = (): boolean => this.durable >= this.#written.length - 1 || this.failure !== null;
    await this.host.until('the report of the last write', isDone);
    assert.equal(this.failure, null);
  }

  /** Claims that every queued write is durable. */
  claimAll(): void {
    this.host.claim(this.#claimsOf(this.#written.length - 1));
  }

  claim(durable: 'log' | 'votes' | 'loss' | 'snapshot', value: string | number): void {
    this.host.claim([{ durable, anyOf: [String(value)] }]);
  }

  #recovered(): Written {
    const { hardState, lastIndex, checksums, damage } = this.store.recovery;
    return { hardState, lastIndex, checksum: checksums?.at(-1) ?? 0, isDamaged: damage !== null };
  }

  #prepare({ hardState, resetTo, entries: [log, first, last] = [[], 0, 0], ack }: WriteSpec): LogWrite {
    let state = { ...this.#written.at(-1)!, ...(hardState && { hardState }) };
    if (resetTo) state = { ...state, lastIndex: resetTo.index, checksum: 0, isDamaged: false };
    if (last > 0) state = { ...state, lastIndex: last, checksum: recordChecksum(log[last - 1]!, 0) };
    const { term } = state.hardState;
    const frame = new ByteWriter(64);
    encodeMessage(ackOf(term, last), frame);
    return {
      ticket: this.#written.push({ ...state, ack: Buffer.from(frame.take()).toString('hex') }) - 1,
      hardState: hardState ?? null,
      resetTo: resetTo ?? null,
      first,
      last,
      // Shared memory and other memory reach the log thread in different ways.
      records: log.slice(first - 1, last).map((record, i) => (i % 2 === 0 ? this.#shared(record) : record)),
      ack:
        ack === undefined
          ? null
          : { term, match: last, channel: ack === 'none' ? null : this.host.channels[ack] },
    };
  }

  #shared(record: Uint8Array): Uint8Array {
    this.#memory.set(record, this.#usedBytes);
    return this.#memory.subarray(this.#usedBytes, (this.#usedBytes += record.length));
  }

  /** Later writes may be durable too, but for an ack only those of its term. */
  #claimsOf(ticket: number, maxTerm = Infinity): Claim[] {
    const states = this.#written.slice(ticket).filter(({ hardState }) => hardState.term <= maxTerm);
    const logs = states.map((s) =>
      s.isDamaged ? 'damaged' : describeLog(s.hardState, s.lastIndex, s.checksum),
    );
    return [
      { durable: 'log', anyOf: logs },
      { durable: 'votes', anyOf: [...new Set(states.map(({ hardState }) => describeVote(hardState)))] },
    ];
  }

  #onDurable(ticket: number, acked: number): void {
    try {
      assert.ok(ticket > this.durable && ticket < this.#written.length, `ticket ${ticket} is out of order`);
      this.host.claim([
        ...this.#claimsOf(ticket),
        ...(acked === 0 ? [] : [{ sent: this.#written[acked]!.ack! }]),
      ]);
    } catch (error) {
      this.#violation ??= error as Error;
    }
    [this.durable, this.acked] = [ticket, acked];
  }
}
