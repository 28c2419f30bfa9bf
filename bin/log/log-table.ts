import Table from 'cli-table3';
import { oneLine } from '../../lib/util/text.ts';
import type {
  EntryState,
  LogReport,
  NodeLog,
  RaftEvent,
  ReportedEntry,
} from '../../protocol/client/log-report.ts';

const STATE_MARKS: Readonly<Record<EntryState, string>> = {
  writing: 'W',
  stored: 'S',
  committed: 'C',
  applied: 'A',
};
const LEGEND = 't2: term 2   W: being written   S: stored   C: committed   A: applied';
/** ANSI colours in the order of the Raft page: blue, yellow, green, magenta, cyan, red. */
const TERM_COLOURS = [34, 33, 32, 35, 36, 31];
/** The last entries of a node that is far behind are shown in addition to the newest entries of the cluster. */
const MIN_ENTRIES_PER_NODE = 3;
const MIN_COLUMN_WIDTH = 10;
const MAX_COLUMN_WIDTH = 42;
/** Only commands may widen a column beyond this. */
const MAX_NOTE_WIDTH = 24;

export interface TableStyle {
  /** The width of the terminal; Infinity for a pipe. */
  readonly columns: number;
  readonly hasColours: boolean;
}

export function styleOfStdout(): TableStyle {
  const { stdout } = process;
  return { columns: stdout.columns || Infinity, hasColours: stdout.isTTY && stdout.hasColors() };
}

/** Escapes text for a terminal, and gives it the colour of a term. */
export function inTermColour(text: string, term: number, { hasColours }: TableStyle): string {
  const colour = TERM_COLOURS.at((term - 1) % TERM_COLOURS.length)!;
  return hasColours ? `\x1b[${colour}m${oneLine(text)}\x1b[39m` : oneLine(text);
}

export function logsIn(reports: readonly LogReport[]): NodeLog[] {
  return reports.filter((report) => report.state === 'up');
}

/** Returns a node's role, term and vote, or the reason why they are unknown. */
export function nodeFacts(report: LogReport): string[] {
  if (report.state !== 'up') return [report.problem];
  const { role, term, vote } = report;
  return [
    role === 'preCandidate' ? 'pre-candidate' : role,
    `term ${term}`,
    vote === null ? 'no vote' : `voted for ${vote}`,
  ];
}

export function entryLines({ lines, more }: ReportedEntry): readonly string[] {
  return more === 0 ? lines : [...lines, `+${more} more`];
}

/** Returns the events of all nodes, oldest first. */
function timelineOf(reports: readonly LogReport[]): RaftEvent[] {
  return logsIn(reports)
    .flatMap(({ events }) => events)
    .sort((a, b) => a.time - b.time);
}

export function eventLine({ time, term, text }: RaftEvent, style: TableStyle): string {
  const clock = `${new Date(time).toTimeString().slice(0, 8)}.${String(time % 1000).padStart(3, '0')}`;
  return `${clock}  ${inTermColour(text, term, style)}`;
}

/** Formats the logs side by side, followed by the timeline. All text from the nodes is escaped. */
export function logTable(
  reports: readonly LogReport[],
  limits: { readonly entries: number; readonly events: number },
  style: TableStyle,
): string {
  const indexes = shownIndexes(logsIn(reports), limits.entries);
  const indexWidth = Math.max('index'.length, String(indexes.at(-1) ?? 0).length) + 2;
  const available = Math.floor((style.columns - indexWidth - 2) / reports.length) - 3;
  const width = Math.min(MAX_COLUMN_WIDTH, Math.max(MIN_COLUMN_WIDTH, available));
  const table = new Table({
    head: [
      'index',
      ...reports.map((report) =>
        wrap([`node ${report.id}`, ...nodeFacts(report)], Math.min(width, MAX_NOTE_WIDTH)).join('\n'),
      ),
    ],
    style: { head: [], border: [], compact: true },
  });
  for (const [row, index] of indexes.entries()) {
    if (row > 0 && indexes[row - 1] !== index - 1) table.push(['…', ...reports.map(() => '')]);
    table.push([index, ...reports.map((report) => cellOf(report, index, width, style))]);
  }
  const events = timelineOf(reports)
    .slice(-limits.events)
    .map((event) => eventLine(event, style));
  return [table.toString(), LEGEND, '', ...events].join('\n');
}

function shownIndexes(logs: readonly NodeLog[], limit: number): number[] {
  const lastOfEach = (count: number): number[] =>
    logs.flatMap(({ entries }) => entries.slice(-count).map(({ index }) => index));
  const sorted = (indexes: number[]): number[] => [...new Set(indexes)].sort((a, b) => a - b);
  return sorted([
    ...sorted(lastOfEach(limit)).slice(-limit),
    ...lastOfEach(Math.min(limit, MIN_ENTRIES_PER_NODE)),
  ]);
}

function cellOf(report: LogReport, index: number, width: number, style: TableStyle): string {
  if (report.state !== 'up') return '?';
  if (index > report.lastIndex) return '';
  const entry = report.entries.find((one) => one.index === index);
  if (entry === undefined) return index < report.firstIndex ? '(snapshot)' : '…';
  const [first = '', ...rest] = entryLines(entry);
  return wrap(
    [`t${entry.term} ${STATE_MARKS[entry.state]} ${first}`, ...rest.map((line) => `  ${line}`)],
    entry.kind === 'commands' ? width : Math.min(width, MAX_NOTE_WIDTH),
  )
    .map((line) => inTermColour(line, entry.term, style))
    .join('\n');
}

/** Escapes lines, and breaks them at spaces where possible. */
function wrap(lines: readonly string[], width: number): string[] {
  const piece = new RegExp(`.{1,${width}}(?: |$)|.{${width}}`, 'gu');
  return lines.flatMap((line) => oneLine(line).match(piece) ?? []).map((line) => line.trimEnd());
}
