import { readRecordHeader, recordBytes } from '../../../protocol/record.ts';
import { readU32 } from '../../../protocol/byte-writer.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { EntryKind, type Index, type Term } from '../../core/types.ts';
import type { DurableAck, LogHelp, LogWrite, RebuildProgress } from '../../log/log-store.ts';
import { ModelDisk, type ModelEntry, ModelLog, type ModelWrite } from '../checks/model-log.ts';
import { DirectLogStore, type DirectLogOptions } from '../../log/engine/direct-log-store.ts';

/** What the log of a node tells the checker of the cluster, and asks it. */
export interface LogObserver {
  /** Called when an entry becomes part of the node's log. */
  onEntry(entry: ModelEntry, prevTerm: Term): void;
  /** Returns the id of the entry at (index, term). */
  idOf(index: Index, term: Term): number;
}

/**
 * A log under observation: besides the real log, it keeps what the node believes its log to be, and what the real log
 * has reported as durable, entry by entry.
 */
export class SimLog extends DirectLogStore {
  /** The log as the node believes it to be. */
  log: ModelLog;
  readonly #disk = new ModelDisk();
  readonly #observer: LogObserver;
  readonly #writes: ModelWrite[] = [];

  constructor(options: DirectLogOptions, observer: LogObserver) {
    const onDurable = (ticket: number, forMs: number, acked: number): void => {
      this.#becameDurable(ticket);
      options.events.onDurable(ticket, forMs, acked);
    };
    super({ ...options, events: { ...options.events, onDurable } });
    this.#observer = observer;
    this.#disk.hardState = this.recovery.hardState;
    this.log = this.#load();
  }

  override async rebuild(help: LogHelp): Promise<RebuildProgress> {
    const progress = await super.rebuild(help);
    if (progress.recovery !== null) this.log = this.#load();
    return progress;
  }

  /** Takes what recovery has found as durable, and returns a copy. */
  #load(): ModelLog {
    const { recovery } = this;
    const { log } = this.#disk;
    // If the log is damaged, only the entries that the snapshot covers may be missing.
    if (recovery.damage !== null) log.reset(recovery.snapshot?.index ?? 0, recovery.snapshot?.term ?? 0);
    else {
      log.reset(recovery.prevIndex, recovery.prevTerm);
      for (const sizeBytes of recovery.sizes) {
        const index = log.lastIndex + 1;
        const { term } = recovery.termRuns.findLast(({ first }) => first <= index)!;
        const config = recovery.configs.find((c) => c.index === index)?.config ?? null;
        const kind = config ? EntryKind.config : EntryKind.batch;
        log.append({ index, term, kind, id: this.#observer.idOf(index, term), sizeBytes, config });
      }
    }
    return log.clone();
  }

  /** What is durable. */
  get disk(): ModelDisk {
    this.#disk.snapshot = this.snapshots.latest?.meta ?? null;
    return this.#disk;
  }

  override append(write: LogWrite): void {
    const { log } = this;
    if (write.resetTo) log.reset(write.resetTo.index, write.resetTo.term);
    const entries = entriesOf(write.records);
    if (write.first > 0) log.truncateFrom(write.first);
    for (const entry of entries) {
      this.#observer.onEntry(entry, log.lastTerm);
      log.append(entry);
    }
    this.#writes.push({ ...write, entries });
    super.append({ ...write, ack: this.#watched(write) });
  }

  override compact(through: Index): void {
    this.log.compactTo(Math.min(through, this.log.lastIndex));
    super.compact(through);
  }

  /** An ack that the log sends directly shows that the write is durable before the node learns of it. */
  #watched({ ticket, ack = null }: LogWrite): DurableAck | null {
    if (ack === null || ack.channel === null) return ack;
    const { channel } = ack;
    const send = (frame: Uint8Array): boolean => {
      this.#becameDurable(ticket);
      return channel.send(frame);
    };
    return { ...ack, channel: { send } };
  }

  #becameDurable(ticket: number): void {
    while (this.#writes.length > 0 && this.#writes[0]!.ticket <= ticket)
      this.#disk.store(this.#writes.shift()!);
  }
}

/** Decodes the entries whose records are in `parts`, back to back. The checksum of an entry's header identifies it. */
function entriesOf(parts: readonly Uint8Array[]): ModelEntry[] {
  const entries: ModelEntry[] = [];
  const bytes = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  for (let at = 0; at < bytes.length;) {
    const header = readRecordHeader(bytes, at);
    if (header === null) throw new Error('a record that does not verify is written to the log');
    const { index, term, kind, bodyBytes } = header;
    const body = at + RECORD_HEADER_BYTES;
    entries.push({
      index,
      term,
      kind,
      id: readU32(bytes, at + 4),
      sizeBytes: recordBytes(bodyBytes),
      config: kind === EntryKind.config ? decodeConfig(bytes.subarray(body, body + bodyBytes)) : null,
    });
    at += recordBytes(bodyBytes);
  }
  return entries;
}
