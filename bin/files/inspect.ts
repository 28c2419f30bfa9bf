import { statSync } from 'node:fs';
import path from 'node:path';
import Table from 'cli-table3';
import type { Config } from '../../lib/core/types.ts';
import { describeDamage } from '../../lib/node/7-repair/log/quarantine-guard.ts';
import { lockDirectory } from '../../lib/log/directory-lock/directory-lock.ts';
import {
  type DirectoryReport,
  inspectDirectory,
  type RecordReport,
  type RepairReport,
  refuseOtherDirectory,
} from '../../lib/log/directory/inspect-directory.ts';
import { pageBytesOf } from '../../lib/log/pages/named-pages.ts';
import { counted, oneLine } from '../../lib/util/text.ts';
import { ExitCode, UsageError } from '../../lib/command-line/exit-codes.ts';
import { isoTime, printLine } from '../../lib/command-line/print.ts';
import { isContinuous, refuseContinuousOptions } from '../../lib/restore/source/backup-source.ts';
import type { InspectContinuousOptions } from './inspect-continuous.ts';
import { nameEntries } from '../../lib/restore/recover/lost-entries.ts';
import { lostPagesOf } from '../../lib/restore/recover/lost-pages.ts';
import { inspectedBytes, ProgressDisk } from '../../lib/restore/source/progress-disk.ts';

export interface InspectOptions extends InspectContinuousOptions {
  readonly records?: boolean;
}

interface Report extends DirectoryReport {
  /** What the newest snapshot lacks, in words for people. */
  readonly lostData: readonly string[];
}

/** `cordwood inspect PATH`. Resolves to the exit status. */
export async function inspect(given: string, options: InspectOptions): Promise<number> {
  if (isContinuous(given)) {
    if (options.records === true) throw new UsageError('--records needs a data directory');
    const { inspectContinuous } = await import('./inspect-continuous.ts');
    return inspectContinuous(given, options);
  }
  refuseContinuousOptions(given, options, ['since', 'maxAge', 'history', 'backupKeyFile']);
  const target = path.resolve(given);
  const status = statSync(target, { throwIfNoEntry: false });
  if (status === undefined) throw new UsageError(`${given} does not exist`);
  if (!status.isDirectory()) {
    const { inspectBackup } = await import('./backup.ts');
    return inspectBackup(target, options.json === true);
  }
  const report = await readLocked(target, options.records === true ? recordPrinter(options) : undefined);
  if (options.json === true) printLine(JSON.stringify({ whole: isWhole(report), ...report }));
  else printReport(report);
  return isWhole(report) ? ExitCode.ok : ExitCode.negative;
}

function isWhole({ problems, lostData }: Report): boolean {
  return problems.length + lostData.length === 0;
}

/** Reads a directory while holding its lock, because a running node would change the files. */
async function readLocked(directory: string, visit?: (record: RecordReport) => void): Promise<Report> {
  const disk = new ProgressDisk();
  refuseOtherDirectory(disk, directory);
  const lock = await lockDirectory(directory, true);
  try {
    const report = await disk.during(`checking ${directory}`, inspectedBytes(directory), () =>
      inspectDirectory(disk, directory, visit),
    );
    const { names: lostData } = await lostPagesOf(disk, report);
    await lock.confirm();
    return { ...report, lostData };
  } finally {
    await lock.release();
  }
}

function recordPrinter({ json }: InspectOptions): (record: RecordReport) => void {
  if (json === true) return (record) => printLine(JSON.stringify(record));
  return ({ file, offset, kind, term, index, timeMs, bodyBytes, vote }) => {
    const where = `${path.basename(file)}:${offset}`;
    const what = vote === undefined ? `${index}\t${isoTime(timeMs)}\t${bodyBytes} bytes` : `vote ${vote}`;
    printLine(`${where}\t${kind}\tterm ${term}\t${what}`);
  };
}

function printReport(report: Report): void {
  const { identity, hardState, votes, log, snapshots, config, peers, problems } = report;
  printLine(`directory   ${oneLine(report.path)}`);
  if (identity !== null) {
    printLine(`node        ${identity.nodeId} of cluster ${oneLine(identity.clusterId)}`);
    printLine(`incarnation ${oneLine(identity.incarnation)}, made ${isoTime(identity.createdMs)}`);
    if (identity.origin !== undefined) printLine(`made from   ${oneLine(identity.origin)}`);
  }
  const vote = hardState.vote === 0 ? 'no vote' : `voted for node ${hardState.vote}`;
  printLine(`term        ${hardState.term}, ${vote}`);
  if (votes !== null && votes.quarantine !== null) printLine(`quarantine  ${oneLine(votes.quarantine)}`);
  printConfig(config, identity === null ? null : identity.members);
  for (const [id, incarnation] of peers) printLine(`has met     node ${id}: ${oneLine(incarnation)}`);

  const entries =
    log.lastIndex > log.prevIndex ? `entries ${log.prevIndex + 1} to ${log.lastIndex}` : 'no entries';
  const ended = log.clean ? 'stopped in an orderly way' : 'not stopped cleanly';
  const last = log.lastTimeMs === 0 ? '' : `, the last of ${isoTime(log.lastTimeMs)}`;
  printLine(`log         ${entries} after ${log.prevIndex}, last term ${log.lastTerm}${last}; ${ended}`);
  printSegments(report);
  if (snapshots.length === 0) printLine('snapshots   none');
  for (const { file, fileBytes, snapshot, problem } of snapshots) {
    const name = path.basename(file);
    if (snapshot === null) printLine(`snapshot    ${name}: ${oneLine(problem ?? '')}`);
    else {
      const { meta, digest } = snapshot;
      printLine(`snapshot    ${name}: entry ${meta.index}, term ${meta.term}, ${fileBytes} bytes`);
      printLine(`            digest ${digest}`);
      if (snapshot.pages !== undefined)
        printLine(
          `            with ${counted(snapshot.pages.length, 'page file')}, ${pageBytesOf(snapshot)} bytes`,
        );
    }
  }
  if (report.merged !== null) {
    const { log: journal, snapshots: merged } = report.merged;
    const snapshot = merged[0]?.snapshot?.meta.index ?? 0;
    printLine(
      `merged data records ${journal.prevIndex + 1} to ${journal.lastIndex}, a snapshot at ${snapshot}`,
    );
  }
  for (const { file, offset, reason } of problems) {
    printLine(`DAMAGED     ${oneLine(describeDamage({ file, offset, reason }))}`);
  }
  for (const name of report.lostData) printLine(`LACKS       ${oneLine(name)}`);
  if (log.repair !== undefined) printLine(`repair      ${adviceOn(log.repair)}`);
  printLine(isWhole(report) ? 'whole       every checksum is correct' : 'NOT WHOLE   see above');
}

function adviceOn({ missing, ending }: RepairReport): string {
  if (missing.length === 0 && (ending.isExact || ending.isSeen))
    return 'no entry is missing: start the node, and it repairs its log';
  const lost = [
    ...missing.map(nameEntries),
    ...(ending.isExact || ending.isSeen ? [] : [`anything after entry ${ending.index}`]),
  ];
  return (
    `the log lacks ${lost.join(', ')}. Start all members: they repair each other, even if all ` +
    'are damaged. If no other node has a copy, `cordwood recover` keeps all other entries'
  );
}

function printConfig(config: DirectoryReport['config'], initial: Config['members'] | null): void {
  if (config === null) {
    for (const { id, peerAddress } of initial ?? []) printLine(`member      ${id} ${oneLine(peerAddress)}`);
    return;
  }
  const { voters, outgoing, members } = config.config;
  const joint = outgoing.length === 0 ? '' : `, leaving voters ${outgoing.join(', ')}`;
  printLine(`members     as of entry ${config.index}: voters ${voters.join(', ')}${joint}`);
  for (const { id, peerAddress } of members) {
    const kind = voters.includes(id) || outgoing.includes(id) ? 'voter' : 'learner';
    printLine(`member      ${id} ${oneLine(peerAddress)} ${kind}`);
  }
}

function printSegments({ log }: DirectoryReport): void {
  const table = new Table({
    head: ['segment', 'blocks', 'records', 'batches', 'configs', 'entries', 'used', 'size'],
    style: { head: [], border: [], compact: true },
  });
  for (const s of log.segments) {
    const records = s.batches + s.noops + s.configs + s.hardStates;
    const entries = s.lastIndex === 0 ? '-' : `${s.firstIndex}–${s.lastIndex}`;
    const name = `${path.basename(s.file)}${s.reset ? ' (reset)' : ''}`;
    if (s.problem === null)
      table.push([name, s.blocks, records, s.batches, s.configs, entries, s.usedBytes, s.fileBytes]);
    else table.push([name, { colSpan: 6, content: oneLine(s.problem) }, s.fileBytes]);
  }
  if (log.segments.length > 0) printLine(table.toString());
}
