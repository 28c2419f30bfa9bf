import { COPY_IMPORTS, DECISION_IMPORTS, type DroppedBy } from '../built-in/copy-imports.ts';
import { opOf } from '../bytes/msgpack-in-place.ts';
import { NamespaceReader } from '../bytes/namespace-reader.ts';
import { EntryKind, type Index } from '../core/types.ts';
import { NamespaceOp } from '../data/namespaces/operations.ts';
import { TransactionOp } from '../data/transactions/operations.ts';
import { keyEnd } from '../machine/sessions/command-runner.ts';
import type { DataCopy } from '../operations/data-copy.ts';
import { readU32 } from '../../protocol/byte-writer.ts';
import { decodeDiscard, DISCARD_KIND } from '../machine/sessions/discard-frame.ts';
import { Kind, RECORD_HEADER_BYTES, WRITE_HEADER_BYTES } from '../../protocol/constants.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../protocol/namespaces.ts';
import { decodeConfig } from '../../protocol/peer/config-codec.ts';
import { recordBodyBytes, recordIndex, recordKind, recordTimeMs, recordsIn } from '../../protocol/record.ts';
import { clearsIn } from './cleared-maps.ts';

/** A command in the log that deletes much at once. The log does not say whether it found anything to delete. */
export interface DestructiveCommand {
  readonly index: Index;
  readonly timeMs: number;
  readonly namespace: string;
  readonly command: string;
}

/** No such command is longer, and decoding every job would take as long as a restore. */
const MAX_COMMAND_BYTES = 4096;
/** A large deletion takes many commands, and a client may send one twice. */
const SAME_MS = 5000;

/** Collects the destructive commands in records of the log. */
export class DestructiveCommands {
  readonly found: DestructiveCommand[] = [];
  readonly #describers: ReadonlyMap<number, DataCopy['describe']>;
  readonly #droppedBy: DroppedBy;
  readonly #wrapper = new NamespaceReader();
  readonly #lastSeenMs = new Map<string, number>();
  #lastIndex: Index = 0;
  #lastDecision = 0;

  static async load(): Promise<DestructiveCommands> {
    const copies = await Promise.all(Object.values(COPY_IMPORTS).map((load) => load()));
    const describers = new Map(
      copies.flatMap(({ copy }) => copy.destructive.map((op) => [op, copy.describe] as const)),
    );
    const deciders = await Promise.all(DECISION_IMPORTS.map((load) => load()));
    return new DestructiveCommands(
      describers.set(NamespaceOp.drop, ([, name]) => `namespace drop ${String(name)}`),
      (decision) =>
        deciders.map(({ droppedBy }) => droppedBy(decision)).find((name) => name !== null) ?? null,
    );
  }

  private constructor(describers: ReadonlyMap<number, DataCopy['describe']>, droppedBy: DroppedBy) {
    this.#describers = describers;
    this.#droppedBy = droppedBy;
  }

  /** Tells it the number of the last decision about CRDTs before the records that follow. */
  beginAfter(decision: number): void {
    this.#lastDecision = decision;
  }

  /** Records that were seen before are skipped. */
  read(records: Uint8Array): void {
    for (const at of recordsIn(records)) {
      const [index, timeMs] = [recordIndex(records, at), recordTimeMs(records, at)];
      if (index <= this.#lastIndex) continue;
      this.#lastIndex = index;
      const start = at + RECORD_HEADER_BYTES;
      const end = start + recordBodyBytes(records, at);
      if (recordKind(records, at) === EntryKind.batch) this.#readBatch(records, start, end, index, timeMs);
      else if (recordKind(records, at) === EntryKind.config) {
        for (const { number, what } of decodeConfig(records, start, end).decisions ?? []) {
          // Most decisions delete nothing, such as that after the restart of a node.
          const dropped = number > this.#lastDecision ? this.#droppedBy(what) : null;
          if (dropped !== null)
            this.found.push({
              index,
              timeMs,
              namespace: DEFAULT_NAMESPACE,
              command: `drop of the CRDT ${dropped}`,
            });
          this.#lastDecision = Math.max(number, this.#lastDecision);
        }
      }
    }
  }

  #readBatch(bytes: Uint8Array, start: number, batchEnd: number, index: Index, timeMs: number): void {
    for (let at = start, end = start; at < batchEnd; at = end) {
      end = at + 4 + readU32(bytes, at);
      const kind = bytes[at + 4];
      if (kind === DISCARD_KIND) {
        const {
          namespace = DEFAULT_NAMESPACE,
          onlyPauses,
          part,
        } = decodeDiscard(bytes, at + WRITE_HEADER_BYTES, end);
        if (onlyPauses !== true)
          this.found.push({ index, timeMs, namespace, command: `discard of lost keys of "${part}"` });
      }
      if (kind !== Kind.command && kind !== Kind.keyedCommand) continue;
      const body =
        kind === Kind.command ? at + WRITE_HEADER_BYTES : keyEnd(bytes, at + WRITE_HEADER_BYTES, end);
      if (body < 0) continue;
      const inner = this.#wrapper.read(bytes, body, end);
      const from = inner < 0 ? body : inner;
      const isCommit = opOf(bytes, from, end) === TransactionOp.commit;
      for (const range of isCommit ? clearsIn(bytes, from, end) : [[from, end] as const]) {
        const command = this.#describe(bytes, range[0], range[1]);
        if (command === null) continue;
        const namespace = inner < 0 ? DEFAULT_NAMESPACE : this.#wrapper.name(bytes, inner);
        const key = `${namespace} ${command}`;
        if (timeMs - (this.#lastSeenMs.get(key) ?? -Infinity) > SAME_MS)
          this.found.push({ index, timeMs, namespace, command });
        this.#lastSeenMs.set(key, timeMs);
      }
    }
  }

  #describe(bytes: Uint8Array, start: number, end: number): string | null {
    if (end - start > MAX_COMMAND_BYTES) return null;
    try {
      return (
        this.#describers.get(opOf(bytes, start, end))?.(decodeValue(bytes, start, end) as unknown[]) ?? null
      );
    } catch {
      // A client may have sent anything, and the machine has refused it.
      return null;
    }
  }
}
