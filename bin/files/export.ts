import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type ClusterOptions, connectionFlags } from '../../lib/command-line/cluster-options.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import { systemError, UsageError } from '../../lib/command-line/exit-codes.ts';
import { printError, printLine, visibleText } from '../../lib/command-line/print.ts';
import { removeOnSignal } from '../../lib/command-line/stop-signals.ts';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import { renameWhenUnshared } from '../../lib/log/disk/sharing.ts';
import { exportState } from '../../lib/restore/export/export-state.ts';
import type { Choice } from '../../lib/restore/export/line-format.ts';
import { loadBackup } from '../../lib/restore/export/load-backup.ts';
import { TemporaryFileError } from '../../lib/restore/export/temporary-file-error.ts';
import { PastState } from '../../lib/restore/replay/past-state.ts';
import { flagOf, type SourceOptions } from '../../lib/restore/source/backup-source.ts';
import { counted, oneLine } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { fetchBackup, placeOf } from './backup.ts';

/** The data is read once and in order, so a larger cache would only cost memory. */
const CACHE_BYTES = 64 << 20;

export interface ExportOptions extends ClusterOptions, SourceOptions, Choice {
  readonly from?: string;
  readonly machine?: string;
  readonly force?: boolean;
}

/** `cordwood export FILE`. */
export async function exportTo(given: string, options: ExportOptions): Promise<void> {
  const [ofCluster] = connectionFlags(options);
  const ofBackup = (['to', 'history', 'acceptGaps', 'backupKeyFile'] as const).find(
    (name) => name in options,
  );
  if (options.from !== undefined && ofCluster !== undefined)
    throw new UsageError(`${ofCluster} cannot be used with --from, which reads a backup`);
  if (options.from === undefined && ofBackup !== undefined)
    throw new UsageError(`${flagOf(ofBackup)} needs --from`);
  if (given === '-') {
    await writeExport(options, toStdout).catch((error: unknown) => {
      if (!(error instanceof OutputClosed)) throw error;
    });
    return;
  }
  const file = placeOf(given, options.force === true);
  if (options.from !== undefined && fs.existsSync(options.from) && fs.realpathSync(options.from) === file)
    throw new UsageError(`${given} is the backup itself: choose another name`);
  const unfinished = `${file}.${process.pid}.unfinished`;
  await removingAfter(unfinished, async () => {
    const handle = await fs.promises.open(unfinished, 'w', 0o600);
    let lines: number;
    try {
      lines = await writeExport(options, (text) => handle.writeFile(text));
      await handle.sync();
    } finally {
      await handle.close();
    }
    await renameWhenUnshared(unfinished, file);
    new NodeDisk().syncDirectory(path.dirname(file));
    printLine(
      options.json === true
        ? JSON.stringify({ file, lines })
        : `exported ${counted(lines, 'line')} to ${oneLine(given)}`,
    );
  });
}

async function writeExport(given: ExportOptions, write: (text: string) => Promise<void>): Promise<number> {
  const { namespace } = connectOptions(given);
  const options = { ...given, ...(namespace !== undefined && { namespace }) };
  if (namespace !== given.namespace)
    printError(`not exported: namespaces other than ${namespace!}, because CORDWOOD_NAMESPACE is set`);
  const past = new PastState(undefined, { cacheBytes: CACHE_BYTES, check: () => undefined });
  try {
    if (options.from !== undefined)
      return await exportState(past, await loadBackup(past, options.from, options), options, write);
    // Only a backup shows all data types at one moment without holding up the cluster.
    const directory = fs.mkdtempSync(path.join(tmpdir(), 'cordwood-export-'));
    const backup = await removingAfter(directory, async () => {
      const file = path.join(directory, 'backup');
      await fetchBackup(file, options).catch((error: unknown) => {
        throw systemError(error)?.code === 'DISK_FULL' ? new TemporaryFileError(error) : error;
      });
      return loadBackup(past, file, options);
    });
    return await exportState(past, backup, options, write);
  } catch (error) {
    // The page files of `past` are temporary, too. A failed write of the output is a system error instead.
    throw CordwoodError.is(error) && error.code === 'DISK_FULL' ? new TemporaryFileError(error) : error;
  } finally {
    await past.close();
  }
}

function removingAfter<T>(temporary: string, work: () => Promise<T>): Promise<T> {
  const remove = (): void => fs.rmSync(temporary, { force: true, recursive: true });
  const forget = removeOnSignal(remove);
  return work().finally(remove).finally(forget);
}

/** Ends the export. `watchOutput` reports the cause, unless the reader simply had enough. */
class OutputClosed extends Error {}

async function toStdout(text: string): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    process.stdout.write(process.stdout.isTTY ? visibleText(text) : text, (error) =>
      error ? reject(new OutputClosed()) : resolve(),
    );
  });
  // A write to a file is synchronous, so Ctrl-C would have to wait for the end.
  await nextTurn();
}
