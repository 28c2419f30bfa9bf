import { isUtf8 } from 'node:buffer';
import { inspect, isDeepStrictEqual } from 'node:util';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import type { Index } from '../../core/types.ts';
import { type SavedStates, type Unlisted, unlistedIn } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { skipsLostValues } from '../../machine/sessions/refusals.ts';
import { type Finding, problem } from '../../util/finding.ts';
import { counted } from '../../util/text.ts';
import type { CommonDeps } from '../common-deps.ts';

const MAX_NAMED = 10;
const MAX_DEPTH = 16;
const FILE_CHARS = 1 << 20;
const MAX_UNWRITTEN_CHARS = 16 << 20;
const UNDONE =
  'may have been acknowledged, but had to run again and needed data that no node can read any more. None of the changes ' +
  'are in force, also to undamaged keys, and later commands have run without them';
const FAILED =
  'had to run again after an earlier command or timer was lost or undone, and has failed. If it was acknowledged the first time, its changes are gone';

export interface UndoneCommandsDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'state'> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly snapshots: { renewPages(through: Index): void };
  readonly pageRepair: {
    readonly undoneIndex: Index;
    readonly undoneTerm: number;
    hasRunBeyond(command: LoggedCommand): boolean;
  };
}

/**
 * Tells the operator of refused commands whose clients may have been told that they were done, and of those that fail after
 * them. Each is written to a file before the snapshot that drops its entry, or at least counted in one. The logger gets no
 * data of users.
 */
export class UndoneCommands {
  readonly #deps: UndoneCommandsDeps;
  /** The texts that the disk has not taken yet. */
  readonly #unwritten = new Map<string, Unlisted>();
  /** The commands for which neither the disk nor `#unwritten` had room. */
  #dropped: Unlisted | null = null;
  /** What a file says of both, in case the process ends. */
  #noted: Unlisted | null = null;
  /** Commands after the first share files: there may be thousands. */
  #later: Unlisted | null = null;
  #laterText = '';
  /** A rewind runs them again. */
  #listed = { index: 0, place: 0 };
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
    // A machine has caught the error of a bad page. This entry will run again.
    if (state.pager.failure !== null) return;
    const { appliedIndex: index, revision, timeMs } = state;
    const isFirst = index === pageRepair.undoneIndex && status === Status.refused;
    // A user's machine may have no revisions.
    const place = revision > 0 ? revision : start - state.batchStart;
    const isRepeat = (index - this.#listed.index || place - this.#listed.place) <= 0;
    if (!isFirst && (isRepeat || !this.#followsUndone(index))) return;
    const dropped = this.#dropped;
    if (isRepeat && dropped !== null && dropped.first <= index && index <= dropped.last) return;
    // Without the place, two equal commands of one entry would share a file.
    const which = `A command of entry ${index} (${revision > 0 ? 'revision' : 'byte'} ${place}, ${new Date(timeMs).toISOString()})`;
    const about = `${which} ${status === Status.refused ? UNDONE : FAILED}.`;
    const command = Buffer.from(bytes.subarray(start, end));
    const shown = inspect(readable(command, 0), { depth: null, maxArrayLength: null });
    const text = `${about}\n\n${shown}\n\nIn base64: ${command.toString('base64')}\n`;
    if (!isRepeat) this.#listed = { index, place };
    const one = { first: index, last: index, count: 1 };
    if (isFirst) {
      this.#unwritten.set(text, one);
      options.logger.error(
        { code: 'DATA_LOST', index },
        `${about} \`cordwood explain\` names the file that has it`,
      );
    } else {
      this.#later = joined(this.#later, one);
      this.#laterText += `${text}\n`;
      this.#needsSnapshot = true;
    }
    if (isFirst || this.#laterText.length >= FILE_CHARS) this.write();
  }

  findings(): Finding[] {
    const files = this.#deps.environment.savedStates;
    this.write();
    // An operator may have deleted one.
    if (this.#paths?.length !== 0) this.#paths = attempt(() => files?.undonePaths() ?? []) ?? this.#paths;
    const texts: string[] = [];
    const lists: string[] = [];
    for (const path of this.#paths ?? []) {
      const unlisted = unlistedIn(path);
      if (unlisted === null) lists.push(path);
      else if (texts.length < MAX_NAMED) texts.push(`${describe(unlisted)}. Then delete ${path}`);
    }
    if (!isDeepStrictEqual(this.#unlisted, this.#noted)) texts.push(describe(this.#unlisted!));
    if (lists.length > 0)
      texts.push(
        `the commands in ${counted(lists.length, 'file')} may have been acknowledged, but failed when they ran again after data was lost. None of their changes are in force, also to undamaged keys, unless you have restarted all nodes with that data back. Check that, repeat what you need, then delete the files: ${lists.slice(0, MAX_NAMED).join(', ')}`,
      );
    return texts.map((text) => problem('disk', 'DATA_LOST', text));
  }

  /** Throws if a command is neither listed nor counted on the disk. Only a replay of its entry could tell of it after a crash. */
  beforeSnapshot(): void {
    this.write();
    this.#note();
  }

  /** Writes the files that the disk has not taken yet. */
  write(): void {
    if (this.#later !== null) {
      this.#unwritten.set(this.#laterText, this.#later);
      this.#deps.options.logger.error(
        { code: 'DATA_LOST', index: this.#later.first },
        'more commands may have been undone: see `cordwood explain`',
      );
      [this.#later, this.#laterText] = [null, ''];
    }
    if (this.#unwritten.size > 0 || this.#dropped !== null) {
      this.#writeLists();
      attempt(() => this.#note());
      if (this.#unlisted !== null) return;
    }
    const { log, snapshots, state } = this.#deps;
    if (!this.#needsSnapshot || state.appliedIndex < log.recovery.lastIndex) return;
    this.#needsSnapshot = false;
    snapshots.renewPages(0);
  }

  get #unlisted(): Unlisted | null {
    return [...this.#unwritten.values()].reduce<Unlisted | null>(joined, this.#dropped);
  }

  #writeLists(): void {
    const files = this.#deps.environment.savedStates;
    let keptChars = 0;
    for (const [text, commands] of this.#unwritten) {
      if (keptChars === 0 && attempt(() => files?.writeUndone(commands.first, text)) !== null)
        this.#paths = null;
      else if ((keptChars += text.length) <= MAX_UNWRITTEN_CHARS) continue;
      else this.#dropped = joined(this.#dropped, commands);
      this.#unwritten.delete(text);
    }
  }

  /** Brings the file up to date that counts the unlisted commands. */
  #note(): void {
    const files = this.#deps.environment.savedStates;
    const [unlisted, old] = [this.#unlisted, this.#noted];
    if (!isDeepStrictEqual(unlisted, old)) {
      if (unlisted !== null) files?.writeUnlisted(unlisted, `${describe(unlisted)}.\n`);
      if (old !== null) attempt(() => files?.removeUnlisted(old));
      [this.#noted, this.#paths] = [unlisted, null];
    }
    // The file is final, and the operator's to delete.
    if (this.#unwritten.size === 0) this.#dropped = this.#noted = null;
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

function joined(a: Unlisted | null, b: Unlisted): Unlisted {
  if (a === null) return b;
  return { first: Math.min(a.first, b.first), last: Math.max(a.last, b.last), count: a.count + b.count };
}

function describe({ first, last, count }: Unlisted): string {
  const entries = first === last ? `entry ${first}` : `entries ${first} to ${last}`;
  return `${counted(count, 'command')} of ${entries} may have been acknowledged and then undone, and the disk did not take the list. Free up space before you restart this node, and look for what is still missing in the files undone-*.txt of the other members`;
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
