import { isUtf8 } from 'node:buffer';
import { inspect } from 'node:util';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Index } from '../../core/types.ts';
import type { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { type Finding, problem } from '../../util/finding.ts';
import { counted } from '../../util/text.ts';
import type { CommonDeps } from '../common-deps.ts';

const MAX_NAMED = 10;
const MAX_DEPTH = 16;
const UNDONE =
  'may have been acknowledged, but had to run again and needed data that no node can read any more. None of the changes ' +
  'are in force, also to undamaged keys, and later commands have run without them';

export interface UndoneCommandsDeps extends Pick<CommonDeps, 'options' | 'state'> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly pageRepair: { readonly undoneIndex: Index };
}

/**
 * Tells the operator of refused commands whose clients may have been told that they were done. Each is written to a file before
 * the snapshot that makes the refusal final, and drops its entry. The logger gets no data of users.
 */
export class UndoneCommands {
  readonly #deps: UndoneCommandsDeps;
  /** The entry of each text that the disk has not taken yet. */
  readonly #unwritten = new Map<string, Index>();
  /** Null until the directory has been read. */
  #paths: string[] | null = null;

  constructor(deps: UndoneCommandsDeps) {
    this.#deps = deps;
  }

  /** Called with each command that the entry which is being applied refuses. */
  refused(command: Uint8Array): void {
    const { options, pageRepair, state } = this.#deps;
    const { appliedIndex: index, revision, timeMs } = state;
    if (index !== pageRepair.undoneIndex) return;
    // Without the revision, two equal commands of one entry would share a file.
    const about = `A command of entry ${index} (revision ${revision}, ${new Date(timeMs).toISOString()}) ${UNDONE}.`;
    const shown = inspect(readable(command, 0), { depth: null, maxArrayLength: null });
    this.#unwritten.set(
      `${about}\n\n${shown}\n\nIn base64: ${Buffer.from(command).toString('base64')}\n`,
      index,
    );
    this.write();
    options.logger.error(
      { code: 'DATA_LOST', index },
      `${about} \`cordwood explain\` names the file that has it`,
    );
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
    const text = `${counted(names.length, 'command')} ${UNDONE}. Repeat what you need, then delete the files: ${names.slice(0, MAX_NAMED).join(', ')}`;
    return [problem('disk', 'DATA_LOST', text)];
  }

  /** Writes the files that the disk has not taken yet. */
  write(): void {
    for (const [text, index] of this.#unwritten) {
      if (attempt(() => this.#deps.environment.savedStates?.writeUndone(index, text)) === null) return;
      this.#unwritten.delete(text);
      this.#paths = null;
    }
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
