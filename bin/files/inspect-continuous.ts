import { type Extent, listExtents } from '../../lib/backup/choose-history.ts';
import { readBase } from '../../lib/backup/images.ts';
import { downloadsLike, hasCommands, PieceReader } from '../../lib/backup/log-pieces.ts';
import type { Piece } from '../../lib/backup/object-names.ts';
import { pipelined, type Repository } from '../../lib/backup/repository.ts';
import { checkEncryption } from '../../lib/backup/restore-point.ts';
import { type Range, surveyHistory } from '../../lib/backup/survey.ts';
import { ExitCode } from '../../lib/command-line/exit-codes.ts';
import { isoTime, printLine } from '../../lib/command-line/print.ts';
import { SERVER_MACHINE } from '../../lib/machine/holdings.ts';
import { counted, oneLine } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { DEFAULT_NAMESPACE } from '../../protocol/namespaces.ts';
import { openRepository, type SourceOptions, timeIn } from './backup-source.ts';
import { type DestructiveCommand, DestructiveCommands } from './destructive-commands.ts';
import { StepProgress } from './progress-disk.ts';

export interface InspectContinuousOptions extends SourceOptions {
  readonly verify?: boolean;
  readonly since?: string;
  readonly json?: boolean;
}

/** Without `--since`, so much of the newest log is searched. A week of it may take hours. */
const SEARCHED_BYTES = 256 << 20;
const SEARCHED_PIECES = 4000;

interface HistoryReport {
  readonly history: string;
  readonly encrypted: boolean;
  readonly bases: number;
  readonly baseBytes: number;
  readonly logBytes: number;
  readonly ranges: readonly Range[];
  readonly problems: readonly string[];
  /** The rest is absent if the key is not given. */
  readonly clusterId?: string;
  readonly machine?: string;
  /** Set if the log before this time was not searched. */
  readonly searchedSinceMs?: number;
  readonly destructive?: readonly DestructiveCommand[];
}

/** `cordwood inspect URL`. Resolves to the exit status. */
export async function inspectContinuous(url: string, options: InspectContinuousOptions): Promise<number> {
  const sinceMs = options.since === undefined ? null : timeIn(options.since, '--since');
  const repository = openRepository(url, options);
  const extents = (await listExtents(repository)).filter(
    ({ history }) => history.name === (options.history ?? history.name),
  );
  if (extents.length === 0) {
    const what = options.history === undefined ? 'complete backup' : `history ${options.history}`;
    throw new CordwoodError('NOT_FOUND', `${repository.shown} holds no ${what}`);
  }
  const verified = options.verify === true;
  const histories: HistoryReport[] = [];
  for (const extent of extents) histories.push(await reportOf(repository, extent, verified, sinceMs));
  const whole = histories.every(({ problems }) => problems.length === 0);
  if (options.json === true)
    printLine(JSON.stringify({ backup: repository.shown, whole, verified, histories }));
  else {
    printLine(`backup      ${oneLine(repository.shown)}`);
    for (const report of histories) print(report, histories.length > 1 || options.history !== undefined);
    if (!whole) printLine('NOT WHOLE   see above');
    else if (verified) printLine('whole       every object was read, and is as it was written');
    else printLine('listed      no entry is missing; --verify reads every object');
  }
  return whole ? ExitCode.ok : ExitCode.negative;
}

async function reportOf(
  given: Repository,
  extent: Extent,
  verifies: boolean,
  sinceMs: number | null,
): Promise<HistoryReport> {
  const { history, bases } = extent;
  const repository = history.isEncrypted ? given : given.with({ keys: [] });
  if (verifies) checkEncryption(repository, history);
  const progress = new StepProgress(`reading ${history.name}`, null);
  const onBytes = (bytes: number): void => progress.add(bytes);
  try {
    const {
      pieces,
      problems: found,
      ranges,
    } = await surveyHistory(repository, extent, verifies ? onBytes : null);
    const problems = [...found];
    const listed = {
      history: history.name,
      encrypted: history.isEncrypted,
      bases: bases.length,
      baseBytes: bases.at(-1)!.bytes,
      logBytes: pieces.reduce((sum, { bytes }) => sum + bytes, 0),
      ranges,
      problems,
    };
    if (history.isEncrypted && repository.keyId === null) return listed;
    const noting = (error: unknown): null => {
      if (!CordwoodError.is(error) || error.code !== 'BACKUP_DAMAGED') throw error;
      if (!problems.includes(error.message)) problems.push(error.message);
      return null;
    };
    const all = pieces.filter(hasCommands);
    const searched = sinceMs === null ? newest(all) : all.filter(({ timeMs }) => timeMs >= sinceMs);
    const base = bases.findLast(({ index }) => index < (searched[0]?.first ?? Infinity)) ?? bases[0]!;
    const about = (await readBase(repository, history, base).catch(noting))?.about;
    const whose = about === undefined ? {} : { clusterId: about.clusterId, machine: about.machine };
    // The same bytes mean something else to another machine.
    if ((about?.machine ?? SERVER_MACHINE) !== SERVER_MACHINE) return { ...listed, ...whose };
    const commands = await DestructiveCommands.load();
    commands.beginAfter(about?.meta.config.decisions?.at(-1)?.number ?? 0);
    const reader = new PieceReader(repository, history);
    for await (const records of pipelined(searched, downloadsLike, (piece) =>
      reader.read(piece).catch(noting),
    )) {
      if (records === null) continue;
      onBytes(records.length);
      commands.read(records);
    }
    const destructive = commands.found.filter(({ timeMs }) => timeMs >= (sinceMs ?? 0));
    const skipped = all[all.length - searched.length - 1];
    return {
      ...listed,
      ...whose,
      ...(skipped && { searchedSinceMs: sinceMs ?? skipped.timeMs }),
      destructive,
    };
  } finally {
    progress.end();
  }
}

function newest(pieces: readonly Piece[]): readonly Piece[] {
  let bytes = 0;
  const tooOld = pieces.findLastIndex((piece) => (bytes += piece.bytes) > SEARCHED_BYTES);
  return pieces.slice(Math.max(tooOld + 1, pieces.length - SEARCHED_PIECES));
}

/** `isOneOfSeveral`: the same index may mean another state in another history. */
function print(report: HistoryReport, isOneOfSeveral: boolean): void {
  const choice = isOneOfSeveral ? `--history ${report.history} ` : '';
  const { clusterId, destructive, machine, searchedSinceMs } = report;
  const whose =
    clusterId === undefined ? '' : `, of cluster ${oneLine(clusterId)} with the machine ${oneLine(machine!)}`;
  printLine(`history     ${report.history}${report.encrypted ? ', encrypted' : ''}${whose}`);
  printLine(
    `            ${counted(report.bases, 'base')}, the newest of ${report.baseBytes} bytes; ${report.logBytes} bytes of log`,
  );
  for (const { fromMs, toMs, firstIndex, lastIndex } of report.ranges)
    printLine(`restores    ${isoTime(fromMs)} to ${isoTime(toMs)}, entries ${firstIndex} to ${lastIndex}`);
  for (const { index, timeMs, namespace, command } of destructive ?? []) {
    const where = namespace === DEFAULT_NAMESPACE ? '' : ` in ${oneLine(namespace)}`;
    printLine(
      `deleted     ${isoTime(timeMs)} ${oneLine(command)}${where}; the state before it: ${choice}--to ${index - 1}`,
    );
  }
  if (searchedSinceMs !== undefined)
    printLine(
      `            deletions before ${isoTime(searchedSinceMs)} are not listed: --since goes further back`,
    );
  if (report.encrypted && clusterId === undefined)
    printLine('            deletions are listed with --backup-key-file');
  for (const problem of report.problems) printLine(`DAMAGED     ${oneLine(problem)}`);
}
