import { isUtf8 } from 'node:buffer';
import { inspect } from 'node:util';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { encodeCommands } from '../../../protocol/peer/peer-repair.ts';
import { OPERATIONS } from '../../built-in/tables.ts';
import { isoTime, printLine } from '../../command-line/print.ts';
import type { Amendment } from '../../core/types.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { counted, oneLine } from '../../util/text.ts';
import { commandOf, elementsOf, opIn } from '../replay/logged-commands.ts';
import type { DroppedCommand, Trial } from './trial-replay.ts';

const MAX_SHOWN = 100;
const MAX_LINE_CHARS = 240;
const MAX_DEPTH = 16;
/** Amendments are stored in configurations, which also go into snapshot manifests and must stay small. */
const COMMANDS_PER_AMENDMENT = 2000;

const LABELS = { 'needs lost data': 'DROPPED', fails: 'FAILS', timers: 'POSTPONED' } as const;

/**
 * Returns the amendments that make the new nodes refuse the same commands as the trial. Each amendment stops
 * a node at the first loss until the node has received its outcome.
 */
export function amendmentsOf({ firstLoss: index, refused }: Trial): Amendment[] {
  const length = index === Infinity ? 0 : Math.max(1, Math.ceil(refused.length / COMMANDS_PER_AMENDMENT));
  return Array.from({ length }, (_, i) => ({
    index,
    outcome: encodeCommands(refused.slice(i * COMMANDS_PER_AMENDMENT, (i + 1) * COMMANDS_PER_AMENDMENT)),
    skipsIds: true,
  }));
}

/** Says that the trial could make no list, if that is so. */
export function showObstacle({ mayWait, obstacle }: Trial, print: (line: string) => void): void {
  if (obstacle === null) return;
  const effect =
    mayWait === true
      ? 'commands that need a damaged page are not dropped: the new nodes will wait at the first ' +
        'such command until you run cordwood recover again and it can list that command'
      : 'commands that depend on the lost entries may fail';
  print(
    'NOT LISTED: the affected commands are unknown, because the log cannot ' +
      `be replayed here: ${oneLine(obstacle)}. If you continue, ${effect}.`,
  );
}

export function showDropped({ dropped, firstLoss, isBuiltIn }: Trial): void {
  for (const command of dropped.slice(0, MAX_SHOWN))
    printLine(oneLine(describe(command, isBuiltIn).slice(0, MAX_LINE_CHARS)));
  if (dropped.length > 0)
    printLine(
      `In all, ${counted(dropped.length, 'command')} will have no effect, even on undamaged ` +
        'keys. A command marked DROPPED needs lost data. A command marked FAILS fails ' +
        'during replay, and may also have failed the first time. For the full list, use ' +
        '--json or read the file undone-*.txt in each new data directory.',
    );
  if (firstLoss < Infinity)
    printLine(
      `Jobs that were pushed at or after entry ${firstLoss} get new job IDs. Logged commands that ` +
        'use the old IDs fail, so those jobs run again even if they had finished or were cancelled.',
    );
}

/** Returns the content of the file `undone-*.txt`. */
export function listOf({ dropped, isBuiltIn }: Trial): string {
  return dropped
    .map((command) => `${describe(command, isBuiltIn)}\nIn base64: ${asJson(command).base64}\n`)
    .join('\n');
}

export function asJson({
  bytes,
  ...command
}: DroppedCommand): Omit<DroppedCommand, 'bytes'> & { base64: string } {
  return { ...command, base64: Buffer.from(bytes).toString('base64') };
}

function describe({ bytes, index, timeMs, why }: DroppedCommand, isBuiltIn = false): string {
  const inWords = isBuiltIn ? describeBuiltIn : show;
  const what = why === 'timers' ? 'timers that need lost data' : inWords(bytes);
  return `${LABELS[why]}: entry ${index}, ${isoTime(timeMs)}: ${what}`;
}

/** The changes of a transaction come first, because a long line is cut. */
function describeBuiltIn(bytes: Uint8Array): string {
  const { changes, conditions, namespace } = commandOf(bytes);
  const where = namespace === DEFAULT_NAMESPACE ? '' : `in the namespace "${namespace}": `;
  const what = changes.map(describeOperation).join('; ');
  if (conditions === null) return where + what;
  const checks = conditions.length === 0 ? '' : `; if ${conditions.map(describeOperation).join('; ')}`;
  return `${where}transaction: ${what}${checks}`;
}

function describeOperation(bytes: Uint8Array): string {
  const number = opIn(bytes);
  const known = OPERATIONS.find(({ op }) => op === number);
  if (known === undefined) return show(bytes);
  return `${known.audit}(${elementsOf(bytes).slice(1).map(show).join(', ')})`;
}

function show(value: unknown): string {
  return inspect(readable(value, 0), { depth: null, breakLength: Infinity, compact: true });
}

/** Decodes byte arrays for display, because commands hold keys and nested commands as bytes. */
function readable(value: unknown, depth: number): unknown {
  if (depth === MAX_DEPTH) return value;
  if (Array.isArray(value)) return value.map((item) => readable(item, depth + 1));
  if (!(value instanceof Uint8Array)) return value;
  return isUtf8(value)
    ? Buffer.from(value).toString()
    : (attempt(() => readable(decodeValue(value), depth + 1)) ?? value);
}
