import { existsSync, readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import { readKeyFile } from '../../backup/backup-keys.ts';
import { heirsOf, listExtents, listText, type Target, wallText } from '../../backup/choose-history.ts';
import { Repository } from '../../backup/repository.ts';
import type { RestorePoint } from '../../backup/restore-point.ts';
import { isUrl, openStore } from '../../backup/stores/open-store.ts';
import { UsageError } from '../../command-line/exit-codes.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { isoTime } from '../../command-line/print.ts';
import { IDENTITY_FILE } from '../../log/directory/identity.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import type { BackupStore } from '../../backup/stores/backup-store.ts';
import { clusterTimeOf } from '../../backup/wall-times.ts';
import { EPOCH_MS, parseTime } from './parse-time.ts';
import { shellCommand } from '../../util/text.ts';
import { variable } from '../../command-line/variables.ts';

/** The options of the commands that read a continuous backup. */
export interface SourceOptions {
  readonly to?: string;
  readonly history?: string;
  readonly acceptGaps?: boolean;
  readonly backupKeyFile?: string;
}

/**
 * Whether `given` names a continuous backup, and not a backup file or a data directory.
 *
 * @throws UsageError for a folder within one
 */
export function isContinuous(given: string): boolean {
  if (isUrl(given)) return true;
  const isFolder = (folder: string): boolean =>
    statSync(folder, { throwIfNoEntry: false })?.isDirectory() === true;
  if (!isFolder(given)) return false;
  if (isFolder(path.join(given, 'histories'))) return true;
  // Detects a folder within a backup, because a history would otherwise be mistaken for a damaged data
  // directory.
  const folder = path.resolve(given);
  const histories = isFolder(path.join(folder, 'sources')) ? path.dirname(folder) : folder;
  if (path.basename(histories) !== 'histories') return false;
  throw new UsageError(
    `${given} is a subdirectory of a backup: specify ${path.dirname(histories)} ` +
      'instead, and use --history to select a history',
  );
}

/** Refuses any directory but that of a continuous backup, and says what to do with it. */
export function refuseDirectory(given: string): void {
  if (isContinuous(given) || statSync(given, { throwIfNoEntry: false })?.isDirectory() !== true) return;
  const inside = (attempt(() => readdirSync(given)) ?? []).sort().map((name) => path.join(given, name));
  const isOfNode = (folder: string): boolean => existsSync(path.join(folder, IDENTITY_FILE));
  const file = inside.findLast((name) => /\.backup(\.\d+\.gaps)?$/.test(name));
  const nodes = isOfNode(given) ? [given] : inside.filter(isOfNode);
  if (nodes.length > 0)
    throw new UsageError(
      `${given} holds the data of ${nodes.length === 1 ? 'a node' : 'nodes'}, and is not a backup. To make a new cluster from that, ` +
        `use: cordwood recover ${shellCommand(...nodes)}${file === undefined ? '' : `. Or restore the file ${file}`}`,
    );
  if (file !== undefined)
    throw new UsageError(`${given} is a directory of backup files: specify one file, such as ${file}`);
  throw new UsageError(
    `${given} does not contain a continuous backup, because it has no folder "histories". Check that the ` +
      'volume is mounted, and specify the --backup-to directory or a file created by cordwood backup',
  );
}

/** `wrap` is given the store, unless that is a directory. */
export function openRepository(
  url: string,
  { backupKeyFile }: SourceOptions,
  wrap = (store: BackupStore): BackupStore => store,
): Repository {
  const keyFile = backupKeyFile ?? (variable('CORDWOOD_BACKUP_KEY_FILE') || undefined);
  const keys = keyFile === undefined ? [] : readKeyFile(keyFile);
  const { directory, shown, store } = openStore(url);
  return new Repository({
    store: directory === undefined ? wrap(store) : store,
    shown,
    keys,
    onWait: toStderr,
  });
}

/** Refuses the options that mean nothing for anything but a continuous backup. */
export function refuseContinuousOptions(given: string, options: object, names: readonly string[]): void {
  const name = names.find((each) => Reflect.get(options, each) !== undefined);
  if (name === undefined) return;
  if (!existsSync(given)) throw new UsageError(`${given} does not exist`);
  throw new UsageError(`${flagOf(name)} needs a continuous backup (--backup-to), and ${given} is not one`);
}

export function flagOf(option: string): string {
  return `--${option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

export function targetOf({ to, history, acceptGaps: acceptsGaps }: SourceOptions): Target {
  if (to === undefined) return { history, acceptsGaps };
  if (/^\d{1,15}$/.test(to) && !EPOCH_MS.test(to)) return { index: Number(to), history, acceptsGaps };
  const wallMs = parseTime(to, '--to', ', or the index of an entry');
  // A future time suggests a wrong time zone, and would restore the very mistake that is to be reversed.
  if (wallMs > Date.now() + 60_000)
    throw new UsageError(
      `--to ${to} is in the future: check the time zone, or omit --to to restore the latest state`,
    );
  return { wallMs, history, acceptsGaps };
}

export function describePoint({ base, end, extent }: RestorePoint): string {
  return `the backup of cluster ${base.about.clusterId} at entry ${end.index}, of ${wallText(extent, end.timeMs)}`;
}

/** Says that the backup ends before the time that was asked for; null if it does not. */
export function shortfallOf({ end, extent }: RestorePoint, { wallMs }: Target): string | null {
  if (wallMs === undefined || clusterTimeOf(extent, wallMs) <= extent.toMs) return null;
  return (
    `the backup ends at ${wallText(extent, extent.toMs)}, with entry ${end.index}, ` +
    `which is before ${isoTime(wallMs)}. Either the cluster has written nothing since ` +
    'then, the backup has stopped, or the requested time has the wrong time zone'
  );
}

/** A `--history` from an earlier day may have been continued since, and its latest state then lacks all that came later. */
export async function checkHeirs(
  repository: Repository,
  { end, extent, history }: RestorePoint,
  { history: named, index, wallMs }: Target,
): Promise<void> {
  if (named === undefined || index !== undefined || wallMs !== undefined) return;
  const { all, successors } = heirsOf(extent, await listExtents(repository));
  if (all.length === 0) return;
  const text = `the history ${history.name} ends at ${wallText(extent, end.timeMs)}, and lacks the later data of ${listText(all)}`;
  if (successors.length > 0)
    throw new CordwoodError(
      'CONFLICT',
      `${text}. Nothing was written: omit --history to restore the latest ` +
        `state, or add --to ${end.index} to restore the end of this history`,
    );
  toStderr(text);
}

/** Returns the options with which a suggested command reads the same history as this one. */
export function sourceFlags(options: SourceOptions & { readonly machine?: string }): string[] {
  const names = ['history', 'backupKeyFile', 'machine'] as const;
  return names.flatMap((name) => (options[name] === undefined ? [] : [flagOf(name), options[name]]));
}
