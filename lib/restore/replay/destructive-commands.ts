import { frameKind } from '../../../protocol/client/client-frame.ts';
import { commandStart, DISCARD_KIND } from '../../../protocol/client/write-frame.ts';
import { COPY_IMPORTS, DECISION_IMPORTS, type DroppedBy } from '../../built-in/copy-imports.ts';
import { type Config, EntryKind, type Index } from '../../core/types.ts';
import { MapOp } from '../../data/maps/operations.ts';
import { NamespaceOp } from '../../data/namespaces/operations.ts';
import { Queues } from '../../data/queues/operations.ts';
import { storeName, runDeletionOf } from '../../built-in/stored-runs.ts';
import { engineLevelIn } from '../../machine/features.ts';
import { decodeDiscard } from '../../machine/sessions/discard-frame.ts';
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
import { commandOf, framesOf, type LoggedCommand, opIn, readChange } from './logged-commands.ts';
import { ResentCommands } from './resent-commands.ts';

/** A command in the log that deletes data in bulk. The log does not say whether it found anything to delete. */
export interface DestructiveCommand {
  readonly index: Index;
  readonly timeMs: number;
  readonly namespace: string;
  readonly command: string;
  /** What `cordwood undo` calls it: the index, and its number if the entry has several. Absent if it cannot be undone. */
  readonly undo?: string;
  /** Set instead of `undo`: why the command cannot be undone, and how to restore the data. */
  readonly remedy?: string;
  /** With `remedy`: the options of the `cordwood restore` that copies the data to another name. */
  readonly restore?: readonly string[];
  /**
   * The `undo` names of the first few identical commands that directly follow. They are later pieces of this
   * deletion, or repeat it.
   */
  repeats?: string[];
  /** The first entries in which its client sent it again. The cluster applied at most one of all copies. */
  duplicates?: string[];
}

/** A deletion in one command. */
export interface CommandDeletion extends Deletion {
  /** A key of `COPY_IMPORTS`; undefined for a whole namespace. */
  readonly kind: string | undefined;
  readonly namespace: string;
  /** The part of the command that deletes. */
  readonly change: Uint8Array;
  /** Whether it is a step of a transaction, which may have been refused. */
  readonly isStep: boolean;
}

/** A deletion in one entry. */
export interface LoggedDeletion extends CommandDeletion {
  /** The whole command, with and without its header. */
  readonly frame: Uint8Array;
  readonly body: Uint8Array;
}

interface FirstCopy {
  readonly undo: string;
  readonly listed: DestructiveCommand;
  /** `listed` names a copy that arrived before its predecessor, so the next copy takes its place. */
  isEarly: boolean;
}

/**
 * No destructive command is longer. Longer ones are not decoded, because decoding every job would take as
 * long as a restore.
 */
const MAX_COMMAND_BYTES = 4096;
/**
 * Identical commands within this time are listed as one deletion, because a large deletion takes many
 * commands.
 */
const SAME_MS = 5000;
const MOST_REPEATS = 5;
/**
 * Only the latest routine deletions are listed: `MOST_ALIKE` of each command, and `MOST_ROUTINES` different
 * commands.
 */
const MOST_ALIKE = 3;
export const MOST_ROUTINES = 1000;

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

/** Says what to do instead of undoing a deletion with `whyFinal` in the entry `index`. */
export function remedyOf(
  { kind, name, namespace, whyFinal }: CommandDeletion,
  index: Index,
): { remedy: string; restore: string[] } {
  return {
    remedy: `undo cannot reverse it, because ${whyFinal!}. To copy the earlier ${kind!} to another name, run:`,
    restore: [
      '--to',
      String(index - 1),
      '--namespace',
      namespace,
      `--${kind!}`,
      name,
      '--as',
      `${name}-restored`,
    ],
  };
}

type Reader = readonly [
  kind: string | undefined,
  deletionOf: DataCopy['deletionOf'],
  readsSteps?: boolean | undefined,
];

/** Collects the destructive commands in records of the log. */
export class DestructiveCommands {
  /** How many routine deletions `found` leaves out. */
  omitted = 0;
  /** For each copy that a client has sent again, the first copy in the log. Both are named as `undo` is. */
  readonly originals: Map<string, string> = new Map();
  readonly #found: DestructiveCommand[] = [];
  /** Routine deletions by namespace and command, least recently seen first. */
  readonly #routines = new Map<string, DestructiveCommand[]>();
  readonly #resent = new ResentCommands<FirstCopy>();
  readonly #readers: ReadonlyMap<number, Reader>;
  readonly #deciders: readonly DroppedBy[];
  readonly #lastSeen = new Map<string, { readonly timeMs: number; readonly first: DestructiveCommand }>();
  #lastIndex: Index = 0;
  #lastDecision = 0;
  #isWanted: ((timeMs: number) => boolean) | undefined;
  #wantedCount = 0;

  static async load(): Promise<DestructiveCommands> {
    const readers = new Map<number, Reader>();
    readers.set(NamespaceOp.drop, [
      undefined,
      ([, name]) => ({ text: `namespace drop ${String(name)}`, name: String(name) }),
    ]);
    for (const [kind, load] of Object.entries(COPY_IMPORTS)) {
      const { copy } = await load();
      for (const op of copy.destructive)
        readers.set(op, [kind, copy.deletionOf, copy.destructiveSteps?.includes(op)]);
    }
    const deciders = await Promise.all(DECISION_IMPORTS.map(async (load) => (await load()).droppedBy));
    return new DestructiveCommands(readers, deciders);
  }

  private constructor(readers: ReadonlyMap<number, Reader>, deciders: readonly DroppedBy[]) {
    this.#readers = readers;
    this.#deciders = deciders;
  }

  get found(): DestructiveCommand[] {
    return [this.#found, ...this.#routines.values()].flat().sort((a, b) => a.index - b.index);
  }

  /** Sets the configuration that was in force before the records that follow. */
  beginAfter({ decisions, features }: Config): void {
    this.#lastDecision = decisions?.at(-1)?.number ?? 0;
    this.#resent.engineLevel = engineLevelIn(features);
  }

  /** Lists the first `MOST_ROUTINES` routine deletions with a wanted time in addition to the latest, and ignores unwanted ones. */
  listRoutines(isWanted: (timeMs: number) => boolean): void {
    this.#isWanted = isWanted;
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
      const start = commandStart(frame, 0, frame.length);
      if (start < 0) continue;
      const body = frame.subarray(start);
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
      const isStep = command.conditions !== null;
      const ofStep = isStep && reader[2] === true ? asStep(deletion, command, change) : deletion;
      deletions.push({ ...ofStep, kind: reader[0], namespace: command.namespace, change, isStep });
    }
    return deletions;
  }

  #readerOf({ conditions }: LoggedCommand, op: number): Reader | undefined {
    const reader = this.#readers.get(op);
    if (conditions === null || op === MapOp.clearAtOnce || reader?.[2] === true) return reader;
    // A transaction that holds a job is a worker's removal of an expired run, and is not listed.
    if (op !== MapOp.put || conditions.some((each) => opIn(each) === Queues.expectJob.op)) return undefined;
    return ['map', runDeletionOf];
  }

  #readConfig(records: Uint8Array, at: number, index: Index, timeMs: number): void {
    const start = at + RECORD_HEADER_BYTES;
    const { decisions = [], features } = decodeConfig(records, start, start + recordBodyBytes(records, at));
    this.#resent.engineLevel = engineLevelIn(features);
    for (const { number, what } of decisions) {
      if (number <= this.#lastDecision) continue;
      this.#lastDecision = number;
      // Most decisions delete nothing, such as that after the restart of a node.
      const dropped = this.#deciders.map((droppedBy) => droppedBy(what)).find((name) => name !== null);
      if (dropped === undefined) continue;
      const command = `drop of the CRDT ${dropped}`;
      this.#found.push({ index, timeMs, namespace: DEFAULT_NAMESPACE, command, remedy: crdtRemedy(index) });
    }
  }

  #addRoutine(key: string, command: DestructiveCommand): void {
    if (this.#isWanted?.(command.timeMs) === false) return;
    if (this.#isWanted !== undefined && this.#wantedCount++ < MOST_ROUTINES) {
      this.#found.push(command);
      return;
    }
    const routines = this.#routines;
    const alike = [...(routines.get(key) ?? []), command];
    this.omitted += alike.splice(0, alike.length - MOST_ALIKE).length;
    routines.delete(key);
    if (routines.set(key, alike).size <= MOST_ROUTINES) return;
    const [oldest, { length }] = routines.entries().next().value!;
    this.omitted += length;
    routines.delete(oldest);
  }

  #readBatch(records: Uint8Array, at: number, index: Index, timeMs: number): void {
    const early = new Set<number>();
    for (const frame of framesOf(records, at)) {
      this.#resent.count(frame);
      if (this.#resent.isEarly(frame)) early.add(frame.byteOffset);
      if (frameKind(frame, 0) !== DISCARD_KIND) continue;
      const discard = decodeDiscard(frame, WRITE_HEADER_BYTES, frame.length);
      if (discard.onlyPauses === true) continue;
      const { namespace = DEFAULT_NAMESPACE, part } = discard;
      const command = `discard of lost keys of "${part}"`;
      this.#found.push({ index, timeMs, namespace, command, remedy: LOST_REMEDY });
    }
    const deletions = this.deletionsAt(records, at);
    for (const [i, deletion] of deletions.entries()) {
      const { hasLikePieces, namespace, text: command } = deletion;
      const undo = deletions.length === 1 ? String(index) : `${index}.${i + 1}`;
      const way = deletion.whyFinal === undefined ? { undo } : remedyOf(deletion, index);
      const isEarly = early.has(deletion.frame.byteOffset);
      const original = this.#resent.find(deletion, timeMs);
      if (original !== undefined) {
        this.originals.set(undo, original.undo);
        const { listed } = original;
        if (original.isEarly) Object.assign(listed, { index, timeMs, ...way });
        else listed.duplicates = [...(listed.duplicates ?? []), undo].slice(0, MOST_REPEATS);
        original.isEarly &&= isEarly;
        continue;
      }
      const key = `${namespace} ${command}`;
      const last = hasLikePieces === true ? this.#lastSeen.get(key) : undefined;
      const isRepeat = last !== undefined && timeMs - last.timeMs <= SAME_MS;
      const first: DestructiveCommand = isRepeat ? last.first : { index, timeMs, namespace, command, ...way };
      if (isRepeat) first.repeats = [...(first.repeats ?? []), undo].slice(0, MOST_REPEATS);
      else if (deletion.isRoutine === true) this.#addRoutine(key, first);
      else this.#found.push(first);
      this.#resent.add(deletion, timeMs, { undo, listed: first, isEarly: isEarly && !isRepeat });
      if (deletion.kind === undefined) this.#resent.forgetKeysOf(deletion.name);
      if (hasLikePieces === true) this.#lastSeen.set(key, { timeMs, first });
    }
  }
}

/** A replay can stop only before a whole transaction, so it cannot see what an earlier step has left for this one to delete. */
function asStep(deletion: Deletion, { changes }: LoggedCommand, change: Uint8Array): Deletion {
  const { isChangedBy, whyFinal } = deletion;
  const isChanged =
    isChangedBy !== undefined &&
    changes.slice(0, changes.indexOf(change)).some((step) => readChange(step, isChangedBy));
  return {
    ...deletion,
    isRoutine: true,
    whyFinal: isChanged ? 'its transaction changed the same data first' : whyFinal,
  };
}
