import { isUtf8 } from 'node:buffer';
import { inspect } from 'node:util';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import type { Index } from '../../core/types.ts';
import type { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { skipsLostValues } from '../../machine/sessions/refusals.ts';
import { type Finding, problem } from '../../util/finding.ts';
import { counted } from '../../util/text.ts';
import type { CommonDeps } from '../common-deps.ts';

const MAX_NAMED = 10;
const MAX_DEPTH = 16;
const FILE_CHARS = 1 << 20;
const MAX_UNWRITTEN = 16;
const UNDONE =
  'may have been acknowledged, but had to run again and needed data that no node can read any more. None of the changes ' +
  'are in force, also to undamaged keys, and later commands have run without them';
const FAILED =
  'had to run again after an earlier command or timer was lost or undone, and has failed. If it was acknowledged the first time, its changes are gone';

export interface UndoneCommandsDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'state'> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly snapshots: { renewPages(): void };
  readonly pageRepair: {
    readonly undoneIndex: Index;
    readonly undoneTerm: number;
    hasRunBeyond(command: LoggedCommand): boolean;
  };
}

/**
 * Tells the operator of refused commands whose clients may have been told that they were done, and of those that fail after
 * them. Each is written to a file before the snapshot that drops its entry. The logger gets no data of users.
 */
export class UndoneCommands {
  readonly #deps: UndoneCommandsDeps;
  /** The entry of each text that the disk has not taken yet. */
  readonly #unwritten = new Map<string, Index>();
  /** Commands after the first share files: there may be thousands. */
  #later: { readonly index: Index; text: string } | null = null;
  /** A rewind runs them again. */
  #listedRevision = 0;
  /** Without one, each start would write the files again that the operator has deleted. */
  #needsSnapshot = false;
  /** Null until the directory has been read. */
  #paths: string[] | null = null;

  constructor(deps: UndoneCommandsDeps) {
    this.#deps = deps;
  }

  /** See `FailureListener`. */
  failed(status: number, bytes: Uint8Array, start: number, end: number): void {
    const { options, pageRepair, state } = this.#deps;
    const { appliedIndex: index, revision, timeMs } = state;
    const isFirst = index === pageRepair.undoneIndex && status === Status.refused;
    if (!isFirst && (revision <= this.#listedRevision || !this.#followsUndone(index))) return;
    // Without the revision, two equal commands of one entry would share a file.
    const which = `A command of entry ${index} (revision ${revision}, ${new Date(timeMs).toISOString()})`;
    const about = `${which} ${status === Status.refused ? UNDONE : FAILED}.`;
    const command = Buffer.from(bytes.subarray(start, end));
    const shown = inspect(readable(command, 0), { depth: null, maxArrayLength: null });
    const text = `${about}\n\n${shown}\n\nIn base64: ${command.toString('base64')}\n`;
    this.#listedRevision = Math.max(this.#listedRevision, revision);
    if (isFirst) {
      this.#unwritten.set(text, index);
      options.logger.error(
        { code: 'DATA_LOST', index },
        `${about} \`cordwood explain\` names the file that has it`,
      );
    } else (this.#later ??= { index, text: '' }).text += `${text}\n`;
    this.#needsSnapshot ||= !isFirst;
    if (isFirst || this.#later!.text.length >= FILE_CHARS) this.write();
  }

  findings(): Finding[] {
    const files = this.#deps.environment.savedStates;
    this.write();
    // An operator may have deleted one.
    if (this.#paths?.length !== 0) this.#paths = attempt(() => files?.undonePaths() ?? []) ?? this.#paths;
    const unwritten = Array.from(
      this.#unwritten.values(),
      (index) => `entry ${index} (the disk does not take its file)`,
    );
    const names = [...unwritten, ...(this.#paths ?? [])];
    if (names.length === 0) return [];
    const text = `the commands in ${counted(names.length, 'file')} may have been acknowledged, but failed when they ran again after data was lost. None of their changes are in force, also to undamaged keys. Repeat what you need, then delete the files: ${names.slice(0, MAX_NAMED).join(', ')}`;
    return [problem('disk', 'DATA_LOST', text)];
  }

  /** Writes the files that the disk has not taken yet. */
  write(): void {
    if (this.#later !== null) {
      const { index, text } = this.#later;
      const hasRoom = this.#unwritten.size < MAX_UNWRITTEN;
      if (hasRoom) this.#unwritten.set(text, index);
      const where = hasRoom
        ? '`cordwood explain` names the file that has them'
        : 'the disk does not take their file';
      this.#deps.options.logger.error(
        { code: 'DATA_LOST', index },
        `more commands may have been undone: ${where}`,
      );
      this.#later = null;
    }
    for (const [text, index] of this.#unwritten) {
      if (attempt(() => this.#deps.environment.savedStates?.writeUndone(index, text)) === null) return;
      this.#unwritten.delete(text);
      this.#paths = null;
    }
    const { log, snapshots, state } = this.#deps;
    if (!this.#needsSnapshot || state.appliedIndex < log.recovery.lastIndex) return;
    this.#needsSnapshot = false;
    snapshots.renewPages();
  }

  /** Whether an entry may have been answered before an earlier command or timer was undone. */
  #followsUndone(index: Index): boolean {
    const { core, log, pageRepair, state } = this.#deps;
    const { undoneIndex, undoneTerm } = pageRepair;
    const isOld = index <= log.recovery.lastIndex;
    if (isOld && state.losses.followsLostEntries) return true;
    if (undoneIndex > 0 && index >= undoneIndex)
      return isOld || core.termAt(index) === undoneTerm || pageRepair.hasRunBeyond({ index, offset: 0 });
    // The node may have been restarted since, from the snapshot that has made the refusal final.
    const last = isOld ? state.refusals.commands.findLast((listed) => !skipsLostValues(listed)) : undefined;
    if (last === undefined || last.index < (log.snapshots.latest?.meta.index ?? 0)) return false;
    this.#paths ??= attempt(() => this.#deps.environment.savedStates?.undonePaths() ?? []);
    return this.#paths?.length !== 0 && core.termAt(index) === core.termAt(last.index);
  }
}

/** Commands have keys, and other commands, as bytes. */
function readable(value: unknown, depth: number): unknown {
  if (depth === MAX_DEPTH) return value;
  if (Array.isArray(value)) return value.map((item) => readable(item, depth + 1));
  if (!(value instanceof Uint8Array)) return value;
  return isUtf8(value)
    ? Buffer.from(value).toString()
    : (attempt(() => readable(decodeValue(value), depth + 1)) ?? value);
}
