import path from 'node:path';
import { Readable } from 'node:stream';
import { severalHistories } from '../../lib/backup/choose-history.ts';
import { findRestorePoint } from '../../lib/backup/restore-point.ts';
import { COPY_IMPORTS } from '../../lib/built-in/copy-imports.ts';
import type { Client } from '../../lib/client/client.ts';
import type { ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import { ExitCode, UsageError } from '../../lib/command-line/exit-codes.ts';
import { toStderr } from '../../lib/command-line/numbers.ts';
import { printLine } from '../../lib/command-line/print.ts';
import { whileConnected } from '../../lib/command-line/with-client.ts';
import type { CopyOptions, CopySource, CopyStep, DataCopy } from '../../lib/operations/data-copy.ts';
import { counted, oneLine } from '../../lib/util/text.ts';
import { Status } from '../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus, messageOf } from '../../protocol/errors.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_FORM } from '../../protocol/namespaces.ts';
import { openBackup, removeOnSignal } from './backup.ts';
import {
  describePoint,
  isContinuous,
  openRepository,
  refuseContinuousOptions,
  shortfallOf,
  type SourceOptions,
  targetOf,
} from './backup-source.ts';
import { type PastContent, PastState } from './past-state.ts';
import { ProgressDisk, StepProgress } from './progress-disk.ts';

export interface RestoreIntoOptions extends ClusterOptions, SourceOptions {
  readonly as?: string;
  readonly replace?: boolean;
  readonly merge?: boolean;
  readonly paused?: boolean;
}

/** Commands in flight. Few enough to leave the cluster to its other clients. */
const WINDOW = 512;
const WINDOW_BYTES = 2 << 20;

/** One map, queue, … that is to be copied. */
interface Item {
  readonly kind: string;
  readonly copy: DataCopy;
  readonly name: string;
  readonly as: string;
  written: number;
  kept: number;
}

/** `cordwood restore SOURCE --map NAME` and the like. Resolves to the exit status. */
export async function restoreInto(given: string, options: RestoreIntoOptions): Promise<number> {
  const [kind, second] = Object.keys(COPY_IMPORTS).filter((each) => each in options);
  if (second !== undefined) throw new UsageError(`give --${kind} or --${second}, not both`);
  if (options.replace === true && options.merge === true)
    throw new UsageError('give --replace or --merge, not both');
  const from = connectOptions(options).namespace ?? DEFAULT_NAMESPACE;
  const to = kind === undefined ? (options.as ?? from) : from;
  if (!isNamespace(to)) throw new UsageError(`the name of a namespace ${NAMESPACE_FORM}`);
  // Connected first, so that a wrong address is not found out after an hour of reading.
  await whileConnected({ ...options, namespace: to }, async (client) => {
    const past = new PastState();
    const forget = removeOnSignal(past.remove);
    try {
      const origin = await withContent(given, options, (content) => past.load(content));
      const source = past.source(from, Date.now());
      const items = await itemsOf(source, kind, options);
      await makeRoom(client, source, items, options);
      const skipsIds = kind === undefined && to !== DEFAULT_NAMESPACE;
      await copyAll(client, source, items, { isPaused: options.paused === true, skipsIds }).catch(
        (error: unknown) => partly(error, options),
      );
      report(origin, to, items, options.json === true);
    } finally {
      forget();
      await past.close();
    }
  });
  return ExitCode.ok;
}

/** Resolves to a description of what was read. */
async function withContent(
  given: string,
  options: RestoreIntoOptions,
  use: (content: PastContent) => Promise<void>,
): Promise<string> {
  if (isContinuous(given)) {
    const repository = openRepository(given, options);
    const target = targetOf(options);
    const point = await findRestorePoint(repository, target);
    // A warning would come too late: this changes the cluster.
    if (point.passedOver.length > 0)
      throw severalHistories(repository.shown, [point.extent, ...point.passedOver]);
    const shortfall = shortfallOf(point, target);
    if (shortfall !== null && options.replace === true)
      throw new CordwoodError(
        'NOT_FOUND',
        `${shortfall}. Nothing was changed: --to ${point.end.index} replaces the data with that state`,
      );
    if (shortfall !== null) toStderr(shortfall);
    const { base, bytes } = point;
    await use({
      machine: base.about.machine,
      bytes,
      content: () => base.content(),
      entries: () => point.entries(),
    });
    return describePoint(point);
  }
  refuseContinuousOptions(given, options, ['to', 'history', 'backupKeyFile']);
  const { backup } = await openBackup(new ProgressDisk(), path.resolve(given));
  try {
    const { fileBytes: bytes, meta, origin } = backup;
    await use({
      machine: origin.machine,
      bytes,
      content: () => Readable.from(backup.content()),
      entries: () => [],
    });
    return `a backup of cluster ${origin.clusterId} at entry ${meta.index}`;
  } finally {
    backup.close();
  }
}

async function itemsOf(
  source: CopySource,
  only: string | undefined,
  options: RestoreIntoOptions,
): Promise<Item[]> {
  const items: Item[] = [];
  for (const kind of only === undefined ? Object.keys(COPY_IMPORTS) : [only]) {
    const { copy } = await COPY_IMPORTS[kind]!();
    const wanted = Reflect.get(options, kind) as string | undefined;
    for (const name of copy.names(source))
      if (name === (wanted ?? name))
        items.push({ kind, copy, name, as: (wanted && options.as) ?? name, written: 0, kept: 0 });
    if (wanted !== undefined && items.length === 0)
      throw new CordwoodError(
        'NOT_FOUND',
        `the backup has no ${copy.noun} ${wanted} at that time: choose an earlier one`,
      );
  }
  return items;
}

/** Runs `work` for all items, many at a time: a namespace may have a million counters. */
async function forAll(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += WINDOW) await Promise.all(items.slice(at, at + WINDOW).map(work));
}

async function makeRoom(
  client: Client,
  source: CopySource,
  items: readonly Item[],
  options: RestoreIntoOptions,
): Promise<void> {
  const { merge, replace } = options;
  if (merge === true) {
    for (const { copy, name, as } of items) {
      const obstacle = (await copy.obstacle?.(source, name, client, as)) ?? null;
      if (obstacle !== null)
        throw new CordwoodError(
          'CONFLICT',
          `the ${copy.noun} ${as} ${obstacle}, and nothing was changed: --as restores beside it`,
        );
    }
    return;
  }
  await forAll(items, async ({ copy, as }) => {
    if (replace === true) await copy.remove(client, as).catch((error: unknown) => partly(error, options));
    else if (await copy.exists(client, as)) {
      const choices = '--as restores beside it, --merge adds to it, and --replace deletes it first';
      throw new CordwoodError(
        'CONFLICT',
        `the ${copy.noun} ${as} is not empty, and nothing was changed: ${choices}`,
      );
    }
  });
}

async function copyAll(
  client: Client,
  source: CopySource,
  items: readonly Item[],
  options: Omit<CopyOptions, 'as'>,
): Promise<void> {
  const progress = new StepProgress('writing to the cluster', null);
  const last: [Item, CopyStep][] = [];
  let sent: Promise<void>[] = [];
  let sentBytes = 0;
  const send = async (item: Item, step: CopyStep): Promise<void> => {
    const answer = await client.command(step.body);
    const kept = step.kept?.(answer) ?? 0;
    const code = answer.status === Status.ok || kept > 0 ? undefined : errorCodeOfStatus(answer.status);
    if (code !== undefined)
      throw new CordwoodError(
        code,
        `the ${item.copy.noun} ${item.as}: ${JSON.stringify(decodeValue(answer.body))}`,
      );
    item.kept += kept;
    item.written += step.items - kept;
  };
  const settle = async (): Promise<void> => {
    await Promise.all(sent);
    progress.add(sentBytes);
    [sent, sentBytes] = [[], 0];
  };
  try {
    for (const item of items)
      for (const step of item.copy.steps(source, item.name, { ...options, as: item.as })) {
        if (step.isLast === true) last.push([item, step]);
        else sent.push(send(item, step));
        if ((sentBytes += step.body.length) >= WINDOW_BYTES || sent.length >= WINDOW) await settle();
      }
    await settle();
    await Promise.all(last.map(([item, step]) => send(item, step)));
  } catch (error) {
    await Promise.allSettled(sent);
    throw error;
  } finally {
    progress.end();
  }
}

function partly(error: unknown, { replace }: RestoreIntoOptions): never {
  // Whoever did not choose --replace may have data there that no backup has.
  const advice =
    replace === true
      ? 'repeat the command'
      : '--merge completes a map or a BullMQ queue, but would add other jobs, values and counts twice. --replace begins ' +
        'anew, but deletes what clients have written there, too';
  const message = `${messageOf(error)}. A part may have been restored: ${advice}`;
  throw new CordwoodError(CordwoodError.is(error) ? error.code : 'OUTCOME_UNKNOWN', message, {
    outcome: 'unknown',
    cause: error,
  });
}

function report(origin: string, namespace: string, items: readonly Item[], json: boolean): void {
  if (json) {
    const restored = items.map(({ kind, name, as, written, kept }) => ({ kind, name, as, written, kept }));
    printLine(JSON.stringify({ origin, namespace, restored }));
    return;
  }
  printLine(`restored from ${oneLine(origin)}, into the namespace ${namespace}:`);
  for (const { copy, as, written, kept } of items) {
    const newer = kept === 0 ? '' : `; ${kept} more exist already, and were left as they are`;
    printLine(`${copy.noun} ${oneLine(as)}: ${counted(written, copy.item)}${newer}`);
  }
}
