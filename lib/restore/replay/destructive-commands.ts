import { COPY_IMPORTS, DECISION_IMPORTS, type DroppedBy } from '../../built-in/copy-imports.ts';
import { EntryKind, type Index } from '../../core/types.ts';
import { MapOp } from '../../data/maps/operations.ts';
import { NamespaceOp } from '../../data/namespaces/operations.ts';
import { Queues } from '../../data/queues/operations.ts';
import { storeName } from '../../data/workflows/layout.ts';
import { runDeletionOf } from '../../data/workflows/undo.ts';
import { decodeDiscard, DISCARD_KIND } from '../../machine/sessions/discard-frame.ts';
import type { DataCopy, Deletion } from '../../operations/data-copy.ts';
import { RECORD_HEADER_BYTES, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import {
  recordBodyBytes,
  recordIndex,
  recordKind,
  recordTimeMs,
  recordsIn,
} from '../../../protocol/record.ts';
import { bodyOf, commandOf, framesOf, type LoggedCommand, opIn, readChange } from './logged-commands.ts';
import { ResentCommands } from './resent-commands.ts';

/** A command in the log that deletes much at once. The log does not say whether it found anything to delete. */
export interface DestructiveCommand {
  readonly index: Index;
  readonly timeMs: number;
  readonly namespace: string;
  readonly command: string;
  /** What `cordwood undo` calls it: the index, and its number if the entry has several. Absent if it cannot be undone. */
  readonly undo?: string;
  /** Instead of `undo`: why not, and what brings the data back. */
  readonly remedy?: string;
  /** The same for the first commands right after it that look alike. They are its later pieces, or repeat it. */
  repeats?: string[];
  /** The first entries in which its client sent it again. The cluster did not apply those copies. */
  duplicates?: string[];
}

/** A deletion in one command. */
export interface CommandDeletion extends Deletion {
  /** A key of `COPY_IMPORTS`; undefined for a whole namespace. */
  readonly kind: string | undefined;
  readonly namespace: string;
  /** The part of the command that deletes. */
  readonly change: Uint8Array;
}

/** A deletion in one entry. */
export interface LoggedDeletion extends CommandDeletion {
  /** The whole command, with and without its header. */
  readonly frame: Uint8Array;
  readonly body: Uint8Array;
}

/** No such command is longer, and decoding every job would take as long as a restore. */
const MAX_COMMAND_BYTES = 4096;
/** A large deletion takes many commands. */
const SAME_MS = 5000;
const MOST_REPEATS = 5;

const LOST_REMEDY =
  'undo cannot reverse it, because the cluster could not read those keys. To restore ' +
  'the keys that the backup contains, use cordwood restore --lost, or --as';

/** The backup has only occasional copies of the CRDTs, so nothing says exactly what a drop has removed. */
function crdtRemedy(index: Index): string {
  return (
    'undo cannot reverse it, because CRDT changes are not in the log. To get the last copy from before ' +
    `the drop, restore the backup into a temporary cluster (--to ${index - 1} --cluster ADDRESS --data ` +
    'DIR), start that cluster without --backup-to, and read the CRDT from it with cordwood merged'
  );
}

type Reader = readonly [kind: string | undefined, deletionOf: DataCopy['deletionOf']];

/** Collects the destructive commands in records of the log. */
export class DestructiveCommands {
  readonly found: DestructiveCommand[] = [];
  /** For each copy that a client has sent again, the deletion that the cluster applied. Both are named as `undo` is. */
  readonly originals: Map<string, string> = new Map();
  readonly #resent = new ResentCommands<{ readonly undo: string; readonly listed: DestructiveCommand }>();
  readonly #readers: ReadonlyMap<number, Reader>;
  readonly #deciders: readonly DroppedBy[];
  readonly #lastSeen = new Map<string, { readonly timeMs: number; readonly first: DestructiveCommand }>();
  #lastIndex: Index = 0;
  #lastDecision = 0;

  static async load(): Promise<DestructiveCommands> {
    const readers = new Map<number, Reader>();
    readers.set(NamespaceOp.drop, [
      undefined,
      ([, name]) => ({ text: `namespace drop ${String(name)}`, name: String(name) }),
    ]);
    for (const [kind, load] of Object.entries(COPY_IMPORTS)) {
      const { copy } = await load();
      for (const op of copy.destructive) readers.set(op, [kind, copy.deletionOf]);
    }
    const deciders = await Promise.all(DECISION_IMPORTS.map(async (load) => (await load()).droppedBy));
    return new DestructiveCommands(readers, deciders);
  }

  private constructor(readers: ReadonlyMap<number, Reader>, deciders: readonly DroppedBy[]) {
    this.#readers = readers;
    this.#deciders = deciders;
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
      if (recordKind(records, at) === EntryKind.batch) this.#readBatch(records, at, index, timeMs);
      else if (recordKind(records, at) === EntryKind.config) this.#readConfig(records, at, index, timeMs);
    }
  }

  /** Returns the deletions that begin in the record at `at`. */
  deletionsAt(records: Uint8Array, at: number): LoggedDeletion[] {
    const deletions: LoggedDeletion[] = [];
    for (const frame of framesOf(records, at)) {
      const body = bodyOf(frame);
      if (body === null) continue;
      for (const deletion of this.deletionsIn(commandOf(body))) deletions.push({ ...deletion, frame, body });
    }
    return deletions;
  }

  deletionsIn(command: LoggedCommand): CommandDeletion[] {
    const deletions: CommandDeletion[] = [];
    for (const change of command.changes) {
      const reader = change.length > MAX_COMMAND_BYTES ? undefined : this.#readerOf(command, opIn(change));
      const deletion = reader && readChange(change, reader[1]);
      // Workers clear the steps of each run that they remove.
      if (!deletion || (opIn(change) === MapOp.clearAtOnce && deletion.name.startsWith(storeName(''))))
        continue;
      deletions.push({ ...deletion, kind: reader[0], namespace: command.namespace, change });
    }
    return deletions;
  }

  #readerOf({ conditions }: LoggedCommand, op: number): Reader | undefined {
    if (conditions === null || op === MapOp.clearAtOnce) return this.#readers.get(op);
    // A worker that holds a job removes a run because that has expired.
    if (op !== MapOp.put || conditions.some((each) => opIn(each) === Queues.expectJob.op)) return undefined;
    return ['map', runDeletionOf];
  }

  #readConfig(records: Uint8Array, at: number, index: Index, timeMs: number): void {
    const start = at + RECORD_HEADER_BYTES;
    const { decisions = [] } = decodeConfig(records, start, start + recordBodyBytes(records, at));
    for (const { number, what } of decisions) {
      if (number <= this.#lastDecision) continue;
      this.#lastDecision = number;
      // Most decisions delete nothing, such as that after the restart of a node.
      const dropped = this.#deciders.map((droppedBy) => droppedBy(what)).find((name) => name !== null);
      if (dropped === undefined) continue;
      const command = `drop of the CRDT ${dropped}`;
      this.found.push({ index, timeMs, namespace: DEFAULT_NAMESPACE, command, remedy: crdtRemedy(index) });
    }
  }

  #readBatch(records: Uint8Array, at: number, index: Index, timeMs: number): void {
    for (const frame of framesOf(records, at)) {
      this.#resent.count(frame);
      if (frame[4] !== DISCARD_KIND) continue;
      const discard = decodeDiscard(frame, WRITE_HEADER_BYTES, frame.length);
      if (discard.onlyPauses === true) continue;
      const { namespace = DEFAULT_NAMESPACE, part } = discard;
      const command = `discard of lost keys of "${part}"`;
      this.found.push({ index, timeMs, namespace, command, remedy: LOST_REMEDY });
    }
    const deletions = this.deletionsAt(records, at);
    for (const [i, deletion] of deletions.entries()) {
      const { hasLikePieces, namespace, text: command } = deletion;
      const undo = deletions.length === 1 ? String(index) : `${index}.${i + 1}`;
      const original = this.#resent.find(deletion, timeMs);
      if (original !== undefined) {
        this.originals.set(undo, original.undo);
        original.listed.duplicates = [...(original.listed.duplicates ?? []), undo].slice(0, MOST_REPEATS);
        continue;
      }
      const key = `${namespace} ${command}`;
      const last = hasLikePieces === true ? this.#lastSeen.get(key) : undefined;
      const isRepeat = last !== undefined && timeMs - last.timeMs <= SAME_MS;
      const first: DestructiveCommand = isRepeat ? last.first : { index, timeMs, namespace, command, undo };
      if (isRepeat) first.repeats = [...(first.repeats ?? []), undo].slice(0, MOST_REPEATS);
      else this.found.push(first);
      this.#resent.add(deletion, timeMs, { undo, listed: first });
      if (deletion.kind === undefined) this.#resent.forgetKeysOf(deletion.name);
      if (hasLikePieces === true) this.#lastSeen.set(key, { timeMs, first });
    }
  }
}
