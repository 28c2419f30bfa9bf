import { ExitCode, UsageError } from '../../command-line/exit-codes.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { printLine } from '../../command-line/print.ts';
import { copy as mapCopy } from '../../data/maps/copy.ts';
import { counted, oneLine } from '../../util/text.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { interrupted } from '../copy/copy-items.ts';
import type { Item } from '../copy/copy-sender.ts';
import type { PartRestore } from './part-restore.ts';
import { type Refilled, refillMap } from './refill-map.ts';
import { isOwnBackup } from '../source/backup-label.ts';

/** `cordwood restore --lost`. Resolves to the exit status. */
export async function restoreLost(part: PartRestore, json: boolean): Promise<number> {
  const { client, items, namespace, origin } = part;
  // The latest state would include the discard.
  const repeat = `repeat this command${origin.isLatest ? ` with --to ${origin.index}` : ''}`;
  const ofWorkflows = items.filter((item) => item.kind === 'map' && !isPlainMap(item));
  if (ofWorkflows.length > 0) {
    const names = oneLine(ofWorkflows.map(({ name }) => name).join(', '));
    const text = `--lost skips maps that belong to workflows (${names}): restore lost runs with --workflow`;
    if (ofWorkflows.length === items.length) throw new UsageError(text);
    toStderr(text);
  }
  if (!isOwnBackup(origin, client))
    toStderr(
      'this is a backup of another cluster. Lost values are matched by revision, which ' +
        "is reliable only if the destination cluster was created from that cluster's data",
    );
  const maps: Refilled[] = [];
  for (const { name } of items.filter(isPlainMap)) {
    const map = await refillMap(part, name).catch((error: unknown) => partly(error, repeat));
    if (linesOf(map).next().done !== true) maps.push(map);
  }
  const isNoted = maps.some(({ noted }) => noted > 0);
  const isLeft = maps.some(({ left }) => left.length > 0);
  if (json) printLine(JSON.stringify({ origin: origin.text, index: origin.index, namespace, maps }));
  else {
    printLine(`lost keys from ${oneLine(origin.text)}, in the namespace ${namespace}:`);
    for (const map of maps) for (const line of linesOf(map)) printLine(oneLine(`map ${map.name}: ${line}`));
    if (maps.length === 0) printLine('none of these maps has lost keys, and nothing was changed');
  }
  if (isLeft)
    toStderr(
      'some data is still lost, and cordwood explain lists it. Try another backup, or restore ' +
        'this backup under another name with --as and copy the data that you need',
    );
  if (isNoted)
    toStderr(
      `next: use --lost for any other maps and namespaces that have lost keys, run cordwood discard, and ${repeat}`,
    );
  return isNoted || isLeft ? ExitCode.negative : ExitCode.ok;
}

/** Restores lost values after a `--merge`, which keeps keys with lost values because they still exist. */
export async function mergeLostValues(part: PartRestore): Promise<void> {
  for (const item of part.items) {
    if (!isPlainMap(item) || item.kept === 0 || item.as !== item.name) continue;
    const { exact, left, noted } = await refillMap(part, item.name);
    item.kept -= exact.length;
    item.written += exact.length;
    if (noted > 0) left.push(`${counted(noted, 'key')} on lost pages: restore with --lost`);
    for (const what of left) item.notes.push(oneLine(`STILL LOST: ${what}`));
  }
}

/** The keys of a workflow's run depend on each other, so it is restored only as a whole. */
function isPlainMap({ copy }: Item): boolean {
  return copy === mapCopy;
}

function* linesOf({ exact, asInBackup, noted, absent, left }: Refilled): Generator<string> {
  for (const key of exact) yield `restored ${JSON.stringify(key)}, exactly`;
  for (const key of asInBackup) yield `restored ${JSON.stringify(key)}, as it was at the time of the backup`;
  for (const { first, last, count } of absent)
    yield (
      `CHECK: ${counted(count, 'key')} next to the restored keys, ${JSON.stringify(first)} to ` +
      `${JSON.stringify(last)}, not restored because presumably deleted after the backup. If ` +
      'cordwood discard listed this key range, restore the map with --as, and copy the range'
    );
  if (noted > 0) yield `NOT YET RESTORED: ${counted(noted, 'key')} on lost pages`;
  for (const what of left) yield `STILL LOST: ${what}`;
}

function partly(cause: unknown, repeat: string): never {
  const advice =
    CordwoodError.is(cause) && cause.code === 'DATA_LOST'
      ? `run cordwood discard, and ${repeat}. Then restore the map under another ` +
        'name with --as, and copy the key ranges that cordwood discard printed'
      : `${repeat} before you run cordwood discard`;
  interrupted(cause, advice, 'keys');
}
