import { baselessText, listBaseless } from '../../lib/backup/baseless-histories.ts';
import {
  beganEmpty,
  currentOf,
  type Extent,
  listExtents,
  originIn,
} from '../../lib/backup/choose-history.ts';
import { readBase } from '../../lib/backup/images.ts';
import { downloadsLike, hasCommands, PieceReader } from '../../lib/backup/log-pieces.ts';
import { type Piece, Pieces, Relation } from '../../lib/backup/object-names.ts';
import { pipelined, type Repository } from '../../lib/backup/repository.ts';
import { checkEncryption } from '../../lib/backup/restore-point.ts';
import { Problems, type Range, surveyHistory } from '../../lib/backup/survey.ts';
import { ExitCode } from '../../lib/command-line/exit-codes.ts';
import { isoTime, printLine } from '../../lib/command-line/print.ts';
import { SERVER_MACHINE } from '../../lib/machine/holdings.ts';
import { counted, oneLine, shellCommand } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { DEFAULT_NAMESPACE } from '../../protocol/namespaces.ts';
import { openRepository, type SourceOptions } from '../../lib/restore/source/backup-source.ts';
import {
  type DestructiveCommand,
  DestructiveCommands,
  MOST_ROUTINES,
} from '../../lib/restore/replay/destructive-commands.ts';
import { StepProgress } from '../../lib/restore/source/progress-disk.ts';
import { DAY_MS } from '../../lib/backup/backup-settings.ts';
import { wallTimeOf } from '../../lib/backup/wall-times.ts';
import { parseTime } from '../../lib/restore/source/parse-time.ts';

export interface InspectContinuousOptions extends SourceOptions {
  readonly verify?: boolean;
  readonly since?: string;
  readonly maxAge?: number;
  readonly json?: boolean;
}

/**
 * Without `--since`, the last day of the log is searched, and so much before that. A week may take hours. With `--json`, it is only
 * so much: programs that poll rely on its cost, and on which deletions they get.
 */
const SEARCHED_BYTES = 256 << 20;
const SEARCHED_PIECES = 4000;

interface HistoryReport {
  readonly history: string;
  /** The history whose data it began with, if that is recorded and still there. */
  readonly parent?: string | undefined;
  /** Set if its cluster began without the data of the earlier ones. */
  readonly beganEmpty?: true | undefined;
  readonly encrypted: boolean;
  readonly bases: number;
  /** How many of them lack data that the cluster had lost. */
  readonly basesWithGaps: number;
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
  /** See `DestructiveCommands.omitted`. */
  readonly omitted?: number;
}

/** `cordwood inspect URL`. Resolves to the exit status. */
export async function inspectContinuous(url: string, options: InspectContinuousOptions): Promise<number> {
  const sinceMs = options.since === undefined ? null : parseTime(options.since, '--since');
  const repository = openRepository(url, options);
  const extents = (await listExtents(repository)).filter(
    ({ history }) => history.name === (options.history ?? history.name),
  );
  if (extents.length === 0) {
    const what = options.history === undefined ? 'complete backup' : `history ${options.history}`;
    throw new CordwoodError('NOT_FOUND', `${repository.shown} holds no ${what}`);
  }
  const verified = options.verify === true;
  // Whoever gives a key relies on it, and `restore` would refuse. Earlier histories may be from before there was one.
  if (verified) checkEncryption(repository, extents.at(-1)!.history);
  const histories: HistoryReport[] = [];
  for (const extent of extents) {
    const parent = extents.find((other) => originIn(extent, other)?.relation === Relation.descends)?.history
      .name;
    histories.push({
      ...(await reportOf(repository, extent, verified, sinceMs, options.json !== true)),
      parent,
      beganEmpty: beganEmpty(extent) || undefined,
    });
  }
  const stopped = options.maxAge === undefined ? undefined : whyStopped(currentOf(extents), options.maxAge);
  const latestMs = Math.max(...extents.map(({ toMs }) => toMs));
  const baseless =
    options.history === undefined
      ? (await listBaseless(repository, extents, latestMs)).map(baselessText)
      : [];
  const whole = baseless.length === 0 && histories.every(({ problems }) => problems.length === 0);
  if (options.json === true)
    printLine(
      JSON.stringify({
        backup: repository.shown,
        whole,
        verified,
        stopped,
        histories,
        ...(baseless.length > 0 && { problems: baseless }),
      }),
    );
  else {
    printLine(`backup      ${oneLine(repository.shown)}`);
    for (const report of histories)
      print(report, histories.length > 1 || options.history !== undefined, url, options);
    for (const text of baseless) printLine(`DAMAGED     ${text}`);
    if (!whole) printLine('NOT WHOLE   see above');
    else if (verified) printLine('whole       every object was read, and is as it was written');
    else printLine('listed      no entry is missing; --verify reads every object');
    if (stopped !== undefined) printLine(`STOPPED     ${stopped}`);
  }
  return whole && stopped === undefined ? ExitCode.ok : ExitCode.negative;
}

/** A cluster that has said that it is idle ships only once a day. */
function whyStopped(extents: readonly Extent[], maxAgeMs: number): string | undefined {
  const seenMs = (extent: Extent): number => wallTimeOf(extent, extent.seenMs);
  if (extents.some((extent) => Date.now() - seenMs(extent) <= maxAgeMs + (extent.isResting ? DAY_MS : 0)))
    return undefined;
  return `nothing has been shipped since ${isoTime(Math.max(0, ...extents.map(seenMs)))}: run cordwood explain to see why the backup has stopped`;
}

async function reportOf(
  given: Repository,
  extent: Extent,
  verifies: boolean,
  sinceMs: number | null,
  searchesDay: boolean,
): Promise<HistoryReport> {
  const { history, bases } = extent;
  const repository = history.isEncrypted ? given : given.with({ keys: [] });
  if (verifies) checkEncryption(repository, history);
  const progress = new StepProgress(`reading ${history.name}`, null);
  const onBytes = (bytes: number): void => progress.add(bytes);
  try {
    const problems = new Problems(repository, history);
    const wall = (timeMs: number): number => wallTimeOf(extent, timeMs);
    const search =
      sinceMs === null
        ? new Search(({ timeMs }) => searchesDay && timeMs >= extent.toMs - DAY_MS, SEARCHED_PIECES)
        : new Search(({ timeMs }) => wall(timeMs) >= sinceMs, 0);
    let logBytes = 0;
    const ranges = await surveyHistory(repository, extent, problems, {
      onVerified: verifies ? onBytes : null,
      onPiece(piece) {
        logBytes += piece.bytes;
        if (hasCommands(piece)) search.add(piece);
      },
    });
    const listed = (): HistoryReport => ({
      history: history.name,
      encrypted: history.isEncrypted,
      bases: bases.length,
      basesWithGaps: bases.filter(({ gaps }) => gaps).length,
      baseBytes: bases.at(-1)!.bytes,
      logBytes,
      ranges: ranges.map((range) => ({ ...range, fromMs: wall(range.fromMs), toMs: wall(range.toMs) })),
      problems: problems.all,
    });
    if (history.isEncrypted && repository.keyId === null) return listed();
    const { first, skipped } = search;
    const base = bases.findLast(({ index }) => index < (first?.first ?? Infinity)) ?? bases[0]!;
    const about = (await problems.of(base, readBase(repository, history, base)))?.about;
    const whose = about === undefined ? {} : { clusterId: about.clusterId, machine: about.machine };
    // The same bytes mean something else to another machine.
    if ((about?.machine ?? SERVER_MACHINE) !== SERVER_MACHINE) return { ...listed(), ...whose };
    const commands = await DestructiveCommands.load();
    if (about !== undefined) commands.beginAfter(about.meta.config);
    if (sinceMs !== null) commands.listRoutines((timeMs) => wall(timeMs) >= sinceMs);
    const reader = new PieceReader(repository, history);
    const searched = first === undefined ? [] : Pieces.list(repository, history, first.index);
    const read = async (piece: Piece): Promise<Uint8Array | null> =>
      hasCommands(piece) ? problems.of(piece, reader.read(piece)) : null;
    for await (const records of pipelined(searched, downloadsLike, read)) {
      if (records === null) continue;
      onBytes(records.length);
      commands.read(records);
    }
    // The state before an earlier one has expired.
    const destructive = commands.found
      .map((each) => ({ ...each, timeMs: wall(each.timeMs) }))
      .filter(({ index, timeMs }) => timeMs >= (sinceMs ?? 0) && index > (ranges[0]?.firstIndex ?? 0));
    return {
      ...listed(),
      ...whose,
      ...(skipped && { searchedSinceMs: sinceMs ?? wall(skipped.timeMs) }),
      destructive,
      ...(commands.omitted > 0 && { omitted: commands.omitted }),
    };
  } finally {
    progress.end();
  }
}

/** Finds where the search for destructive commands begins, from pieces that come in order. */
class Search {
  /** The last piece that is not searched. */
  skipped: Piece | undefined;
  readonly #isWanted: (piece: Piece) => boolean;
  readonly #mostBefore: number;
  #hasBegun = false;
  readonly #newest: Piece[] = [];
  #bytes = 0;

  /** It begins up to `mostBefore` pieces before the first that `isWanted`. */
  constructor(isWanted: (piece: Piece) => boolean, mostBefore: number) {
    this.#isWanted = isWanted;
    this.#mostBefore = mostBefore;
  }

  get first(): Piece | undefined {
    return this.#newest[0];
  }

  add(piece: Piece): void {
    const newest = this.#newest;
    if (this.#hasBegun) return;
    newest.push(piece);
    this.#hasBegun = this.#isWanted(piece);
    if (this.#hasBegun) return;
    this.#bytes += piece.bytes;
    while (this.#bytes > SEARCHED_BYTES || newest.length > this.#mostBefore)
      this.#bytes -= (this.skipped = newest.shift()!).bytes;
  }
}

/** `isOneOfSeveral`: the same index may mean another state in another history. */
function print(
  report: HistoryReport,
  isOneOfSeveral: boolean,
  url: string,
  { backupKeyFile }: SourceOptions,
): void {
  const choice = isOneOfSeveral ? `--history ${report.history} ` : '';
  const { clusterId, destructive, machine, searchedSinceMs } = report;
  const whose =
    clusterId === undefined ? '' : `, of cluster ${oneLine(clusterId)} with the machine ${oneLine(machine!)}`;
  printLine(`history     ${report.history}${report.encrypted ? ', encrypted' : ''}${whose}`);
  printLine(
    `            ${counted(report.bases, 'base')}, the newest of ${report.baseBytes} bytes; ${report.logBytes} bytes of log`,
  );
  if (report.parent !== undefined) printLine(`            it began with data of ${report.parent}`);
  if (report.beganEmpty) printLine('            its cluster began without the data of the earlier histories');
  if (report.basesWithGaps > 0) {
    const remedy =
      report.basesWithGaps < report.bases ? '; a restore starts from an older base where possible' : '';
    printLine(
      `gaps        in ${counted(report.basesWithGaps, 'base')}, where the cluster had lost data${remedy}`,
    );
  }
  for (const { fromMs, toMs, firstIndex, lastIndex } of report.ranges)
    printLine(`restores    ${isoTime(fromMs)} to ${isoTime(toMs)}, entries ${firstIndex} to ${lastIndex}`);
  for (const {
    index,
    timeMs,
    namespace,
    command,
    undo,
    remedy,
    restore,
    repeats,
    duplicates,
  } of destructive ?? []) {
    const where = namespace === DEFAULT_NAMESPACE ? '' : ` in ${oneLine(namespace)}`;
    printLine(
      `deleted     ${isoTime(timeMs)} ${oneLine(command)}${where}; the state before it: ${choice}--to ${index - 1}`,
    );
    const flags = [
      ...(isOneOfSeveral ? ['--history', report.history] : []),
      ...(report.encrypted && backupKeyFile !== undefined ? ['--backup-key-file', backupKeyFile] : []),
    ];
    if (undo !== undefined)
      printLine(`            ${oneLine(shellCommand('cordwood', 'undo', url, undo, ...flags))}`);
    if (remedy !== undefined) printLine(`            ${remedy}`);
    if (restore !== undefined)
      printLine(`            ${oneLine(shellCommand('cordwood', 'restore', url, ...restore, ...flags))}`);
    if (repeats !== undefined)
      printLine(`            the deletion continues, or is repeated, at ${repeats.join(', ')}`);
    if (duplicates !== undefined)
      printLine(
        `            the client sent the command again at ${duplicates.join(', ')}; the cluster applied it at most once`,
      );
  }
  if (report.omitted !== undefined)
    printLine(
      `            not listed: ${report.omitted} of the earlier stack trims, and stack clears in transactions; ` +
        `use --since TIME to list the first ${MOST_ROUTINES} from that time on`,
    );
  if (searchedSinceMs !== undefined)
    printLine(
      `            deletions before ${isoTime(searchedSinceMs)} are not listed: use --since to list earlier ones`,
    );
  if (report.encrypted && clusterId === undefined && destructive === undefined)
    printLine('            the history is encrypted: specify --backup-key-file to list deletions');
  for (const problem of report.problems) printLine(`DAMAGED     ${oneLine(problem)}`);
}
