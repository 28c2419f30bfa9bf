import fs from 'node:fs';
import path from 'node:path';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import type { ClusterOptions } from '../support/options/cluster-options.ts';
import { ExitCode, UsageError } from '../support/options/exit-codes.ts';
import { factsOf, printFacts } from './describe-backup.ts';
import { fetchBackup } from './fetch-backup.ts';

export interface BackupCommandOptions extends ClusterOptions {
  readonly force?: boolean;
  readonly keep?: number;
}

/** `cordwood backup FILE`. Resolves to the exit status. */
export async function backup(given: string, options: BackupCommandOptions): Promise<number> {
  const { keep } = options;
  const file = placeOf(keep === undefined ? given : nextInSeries(given), options.force === true);
  // The backup gets its name only after it has been read again and verified. Until then, the file name is unique to
  // this process. If two processes that back up to one file shared the name, the one that is refused would remove the
  // other's file.
  const unfinished = `${file}.${process.pid}.unfinished`;
  const forget = removeOnSignal(unfinished);
  try {
    // Created before a node is asked for a backup, so that no backup is made that cannot be stored.
    fs.closeSync(fs.openSync(unfinished, 'w', 0o600));
    await fetchBackup(unfinished, options);
    const facts = await factsOf(unfinished);
    fs.renameSync(unfinished, file);
    new NodeDisk().syncDirectory(path.dirname(file));
    if (keep !== undefined) pruneSeries(file, keep);
    printFacts(file, facts, options.json === true);
    return ExitCode.ok;
  } catch (error) {
    fs.rmSync(unfinished, { force: true });
    throw error;
  } finally {
    forget();
  }
}

/** Returns the file to write: for a link, its target. Only regular files are replaced. */
function placeOf(given: string, force: boolean): string {
  const file = path.resolve(given);
  if (fs.lstatSync(file, { throwIfNoEntry: false }) === undefined) return file;
  const found = fs.statSync(file, { throwIfNoEntry: false });
  if (found === undefined) throw new UsageError(`${given} is a link to a file that does not exist`);
  // A rename would replace a tape device, or /dev/null, with a file.
  if (!found.isFile()) throw new UsageError(`${given} exists and is not a regular file: choose another name`);
  if (!force) throw new UsageError(`${given} already exists: use --force to replace it`);
  return fs.realpathSync(file);
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Removes the unfinished file if the command is interrupted. Returns a function that stops this. */
function removeOnSignal(file: string): () => void {
  const onSignal = (signal: NodeJS.Signals): void => {
    fs.rmSync(file, { force: true });
    forget();
    process.kill(process.pid, signal);
  };
  const forget = (): void => {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  return forget;
}

/** Only files with such names are ever removed. Sorted by name, they are in the order of their time. */
const NAME = /^cordwood-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d-\d{3}Z\.backup$/;

/**
 * Returns the file for a backup at this moment. The directory must exist already, because otherwise its disk may not be
 * mounted.
 */
function nextInSeries(directory: string, now: Date = new Date()): string {
  if (fs.statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new UsageError(`--keep needs a directory that exists, and ${directory} is none`);
  return path.join(directory, `cordwood-${now.toISOString().replaceAll(/[:.]/g, '-')}.backup`);
}

/**
 * Removes the oldest backups of a series until `keep` are left. Returns their names.
 *
 * @param newest a file that is kept even if the clock has gone back and others have later names
 */
function pruneSeries(newest: string, keep: number): string[] {
  const directory = path.dirname(newest);
  const others = fs
    .readdirSync(directory)
    .filter((name) => NAME.test(name) && name !== path.basename(newest))
    .sort();
  const removed = others.slice(0, Math.max(0, others.length - (keep - 1)));
  for (const name of removed) fs.rmSync(path.join(directory, name), { force: true });
  return removed;
}
