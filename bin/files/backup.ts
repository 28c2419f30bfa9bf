import fs from 'node:fs';
import type { IncomingMessage } from 'node:http';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import { oneLine } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { errorIn, HttpAsker, readText } from '../cluster/ask-node.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import type { ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { ExitCode, isOfDisk, UsageError, describeFailure } from '../../lib/command-line/exit-codes.ts';
import { toStderr } from '../../lib/command-line/numbers.ts';
import { isoTime, printLine } from '../../lib/command-line/print.ts';
import { renameWhenUnshared } from '../../lib/log/disk/sharing.ts';
import { removeOnSignal } from '../../lib/command-line/stop-signals.ts';
import { describeGaps } from '../../lib/restore/source/backup-gaps.ts';
import { ProgressDisk, StepProgress } from '../../lib/restore/source/progress-disk.ts';
import { type CheckedBackup, openBackup } from '../../lib/restore/source/open-backup.ts';
import { assertOneCluster } from '../cluster/find-nodes.ts';

export interface BackupCommandOptions extends ClusterOptions {
  readonly force?: boolean;
  readonly keep?: number;
}

/** `cordwood backup FILE`. Resolves to the exit status. */
export async function backup(given: string, options: BackupCommandOptions): Promise<number> {
  const { keep } = options;
  // Each namespace has a series of its own, or its backups would push out those of everything.
  const ending = options.namespace === undefined ? '.backup' : `.${options.namespace}.backup`;
  let file = placeOf(keep === undefined ? given : nextInSeries(given, ending), options.force === true);
  // The backup gets its name only after it has been read again and verified. Until then, the file name is unique to
  // this process. If two processes that back up to one file shared the name, the one that is refused would remove the
  // other's file.
  const unfinished = `${file}.${process.pid}.unfinished`;
  const forget = removeOnSignal(() => fs.rmSync(unfinished, { force: true }));
  try {
    // Created before a node is asked for a backup, so that no backup is made that cannot be stored.
    fs.closeSync(fs.openSync(unfinished, 'w', 0o600));
    await assertOneCluster(options);
    const lost = await fetchBackup(unfinished, options);
    const checked = await checkBackup(unfinished);
    if (keep !== undefined && lost.length > 0) file += `.${lost.length}.gaps`;
    await renameWhenUnshared(unfinished, file);
    new NodeDisk().syncDirectory(path.dirname(file));
    if (keep !== undefined) pruneSeries(file, ending, keep);
    printFacts(file, checked, options.json === true, lost);
    if (lost.length > 0) {
      const kept = keep === undefined ? '' : ', so --keep also keeps the last complete backup';
      toStderr(`the backup is complete except for damaged data that no node can read${kept}:`);
      for (const text of lost) toStderr(oneLine(text));
    }
    return ExitCode.ok;
  } catch (error) {
    fs.rmSync(unfinished, { force: true });
    throw error;
  } finally {
    forget();
  }
}

/** Returns the file to write: for a link, its target. Only regular files are replaced. */
export function placeOf(given: string, force: boolean): string {
  const file = path.resolve(given);
  if (fs.lstatSync(file, { throwIfNoEntry: false }) === undefined) return file;
  const found = fs.statSync(file, { throwIfNoEntry: false });
  if (found === undefined) throw new UsageError(`${given} is a link to a file that does not exist`);
  // A rename would replace a tape device, or /dev/null, with a file.
  if (!found.isFile()) throw new UsageError(`${given} exists and is not a regular file: choose another name`);
  if (!force) throw new UsageError(`${given} already exists: use --force to replace it`);
  return fs.realpathSync(file);
}

/** Only files with such a name and the ending of the series are ever removed. Sorted by name, they are in the order of their time. */
const NAME = /^cordwood-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d-\d{3}Z/;
/** Follows the ending of a backup in a series that lacks data, with the number of its gaps. */
const GAPS = /\.(\d+)\.gaps$/;

/**
 * Returns the file for a backup at this moment. The directory must exist already, because otherwise its disk may not be
 * mounted.
 */
function nextInSeries(directory: string, ending: string): string {
  if (fs.statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new UsageError(`--keep needs a directory that exists, and ${directory} is not one`);
  return path.join(directory, `cordwood-${new Date().toISOString().replaceAll(/[:.]/g, '-')}${ending}`);
}

/**
 * Removes the oldest backups of a series until `keep` are left. One with fewer gaps than all later ones stays as well: it
 * may have the only copy of some data.
 *
 * @param newest a file that is kept even if the clock has gone back and others have later names
 */
function pruneSeries(newest: string, ending: string, keep: number): void {
  const directory = path.dirname(newest);
  const others = fs
    .readdirSync(directory)
    .filter((name) => NAME.test(name) && name.replace(NAME, '').replace(GAPS, '') === ending)
    .filter((name) => name !== path.basename(newest))
    .sort();
  const gapsOf = (name: string): number => Number(GAPS.exec(name)?.[1] ?? 0);
  let fewest = gapsOf(newest);
  for (const [age, name] of others.toReversed().entries()) {
    if (age >= keep - 1 && gapsOf(name) >= fewest) fs.rmSync(path.join(directory, name), { force: true });
    fewest = Math.min(fewest, gapsOf(name));
  }
}

const STALLED = 'the backup has stalled: see cordwood explain, or try a longer --timeout';

/** Fetches a backup from the first node that can make one. It is durable under the name `file`. Resolves to what it lacks. */
export async function fetchBackup(file: string, options: ClusterOptions): Promise<string[]> {
  let told: CordwoodError | null = null;
  const connect = connectOptions(options);
  // A variable that is set for other commands must not make a nightly backup lack most of the data.
  if (connect.namespace !== options.namespace)
    toStderr(
      'this backup holds all namespaces, because backup ignores CORDWOOD_NAMESPACE. To back up one namespace, use --namespace',
    );
  const asker = new HttpAsker(connect);
  const addresses = [...connect.addresses];
  for (const [i, address] of addresses.entries()) {
    try {
      const response = await request(asker, address, options);
      // If the node breaks off at a damaged page, it knows of that the second time.
      if (i < connect.addresses.length) addresses.push(address);
      const progress = new StepProgress(`receiving a backup from ${address}`, null);
      const written = pipeline(response, fs.createWriteStream(file, { flags: 'w', mode: 0o600 }));
      response.on('data', ({ length }: Buffer) => progress.add(length));
      await written.finally(() => progress.end());
      const fd = fs.openSync(file, 'r+');
      try {
        fs.fsyncSync(fd);
      } finally {
        fs.closeSync(fd);
      }
      return lostIn(response);
    } catch (error) {
      // If the local disk has failed, another node cannot help.
      if (isOfDisk(error)) throw error;
      // The node is still at this backup, so it would refuse a second one, and that would hide the cause.
      if ((error as Error).message === STALLED && i < connect.addresses.length) addresses.pop();
      const failure = CordwoodError.is(error)
        ? error
        : new CordwoodError('CONNECTION_LOST', `${address}: ${(error as Error).message}`, { cause: error });
      // An answer from a node is more useful than the fact that another one cannot be reached.
      if (told === null || failure.code !== 'CONNECTION_LOST') told = failure;
    }
  }
  throw told!;
}

function lostIn({ trailers }: IncomingMessage): string[] {
  const texts = (trailers['cordwood-lost'] ?? '').split(',').filter((text) => text !== '');
  const more = Number(trailers['cordwood-lost-pages'] ?? 0) - texts.length;
  const lost = texts.map((text) => decodeURIComponent(text));
  return more > 0 ? [...lost, `${more} more pages, which are listed in the node's log.`] : lost;
}

async function request(asker: HttpAsker, address: string, options: ClusterOptions): Promise<IncomingMessage> {
  const { namespace, timeout: timeoutMs } = options;
  const headers = {
    'x-timeout-ms': String(timeoutMs),
    ...(namespace && { 'cordwood-namespace': namespace }),
  };
  const { request: asked, response } = await asker.send(address, '/v1/admin/backup', timeoutMs, { headers });
  // This limits the time without any data, not the total time: a backup may take as long as it needs.
  let answer: IncomingMessage | undefined = undefined;
  asked.setTimeout(timeoutMs + 2_000, () => {
    // The reader of the answer would only learn that it was aborted.
    answer?.destroy(new Error(STALLED));
    asked.destroy(new Error('no answer in time'));
  });
  answer = await response;
  if (answer.statusCode === 200) return answer;
  const error = errorIn((await readText(answer)) ?? '');
  if (error !== null) throw new CordwoodError(error.code, `${address}: ${error.message}`);
  throw new CordwoodError('PROTOCOL_ERROR', `${address} answers with HTTP ${answer.statusCode ?? 0}`);
}

/** `cordwood inspect FILE`. Resolves to the exit status. */
export async function inspectBackup(file: string, json: boolean): Promise<number> {
  try {
    printFacts(file, await checkBackup(file), json);
    return ExitCode.ok;
  } catch (error) {
    // As with a directory, damage is an answer and not a failure.
    if (!CordwoodError.is(error) || error.code !== 'SNAPSHOT_DAMAGED') throw error;
    if (json) printLine(JSON.stringify({ file, whole: false, problem: error.message }));
    process.stderr.write(`${describeFailure(error).line}\n`);
    return ExitCode.negative;
  }
}

async function checkBackup(file: string): Promise<CheckedBackup> {
  const checked = await openBackup(new ProgressDisk(), file);
  checked.backup.close();
  return checked;
}

function printFacts(
  file: string,
  { backup: source, state }: CheckedBackup,
  json: boolean,
  lost: readonly string[] = [],
): void {
  const { meta, origin, fileBytes: bytes, digest, journalBytes: mergedBytes, gaps, lostEntries } = source;
  const lacks = describeGaps(source);
  const { clusterId, nodeId, createdMs, namespace } = origin;
  const { index, term } = meta;
  const { machine, version: machineVersion, sessions, keys } = state;
  if (json) {
    const content = { index, term, machine, machineVersion, sessions, keys, bytes, digest, mergedBytes };
    const about = { file, whole: lacks === null, clusterId, nodeId, createdMs, namespace };
    const missing = lacks !== null && { problem: `it lacks ${lacks}`, gaps, lostEntries };
    printLine(JSON.stringify({ ...about, ...content, ...missing, ...(lost.length > 0 && { lost }) }));
    return;
  }
  printLine(`backup      ${oneLine(file)}, ${bytes} bytes`);
  printLine(`cluster     ${oneLine(clusterId)}, made by node ${nodeId} at ${isoTime(createdMs)}`);
  if (namespace !== undefined) printLine(`partial     it holds only the namespace ${oneLine(namespace)}`);
  printLine(
    `state       after entry ${index} of term ${term}, of the machine ${oneLine(machine)}, version ${machineVersion}`,
  );
  printLine(`            sessions ${sessions}, idempotency keys ${keys}`);
  if (source.end.index > index)
    printLine(`log         up to entry ${source.end.index}; the last entries may never have been committed`);
  if (mergedBytes > 0) printLine(`merged data ${mergedBytes} bytes, as node ${nodeId} had it`);
  printLine(`digest      ${digest}, of the state`);
  if (lacks === null) printLine('whole       every checksum is correct');
  else printLine(`WITH GAPS   every checksum is correct, but it lacks ${lacks}`);
}
