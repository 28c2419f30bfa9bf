import type { EntryState, LogReport, NodeLog, ReportedEntry } from '../../protocol/client/log-report.ts';
import { entryLines, entrySummary, inTermColour, type LogStyle, logsIn } from './log-text.ts';

const STATE_MARKS: Readonly<Record<EntryState, string>> = {
  writing: 'W',
  stored: 'S',
  committed: 'C',
  applied: 'A',
};
const LEGEND = '2A: term 2, applied   C: committed   S: stored   W: being written';
const [ABSENT, COMPACTED, UNKNOWN, CONFLICT] = ['-', '*', '?', '!'];
/** These symbols are explained only if the table contains them. */
const SYMBOLS = new Map([
  [CONFLICT, 'the logs disagree'],
  [ABSENT, 'not in this log'],
  [COMPACTED, 'in a snapshot'],
  [UNKNOWN, 'unknown'],
]);
/** The last entries of a node that is far behind are shown in addition to the newest entries of the cluster. */
const MIN_ENTRIES_PER_NODE = 3;

/** The lines of the table. All text from the nodes is escaped. */
export interface LogTable {
  readonly head: string;
  readonly rows: readonly string[];
  readonly legend: readonly string[];
}

/** One entry, which its index and term identify. */
interface Row {
  readonly entry: ReportedEntry;
  /** Whether some node has an entry of another term at this index. */
  readonly isConflict: boolean;
  /** One for each node. */
  readonly marks: readonly string[];
}

/** Formats the last `limit` indexes of the logs: one row for each entry, with a mark for each node. */
export function logTable(reports: readonly LogReport[], limit: number, style: LogStyle): LogTable {
  const rows = shownIndexes(logsIn(reports), limit).flatMap((index) => rowsAt(index, reports));
  const names = reports.map(({ id }) => `n${id}`);
  const indexWidth = Math.max('index'.length, String(rows.at(-1)?.entry.index ?? 0).length);
  const widths = names.map((name, i) =>
    rows.reduce((width, { marks }) => Math.max(width, marks[i]!.length), name.length),
  );
  const prefixOf = (index: string, flag: string, marks: readonly string[]): string =>
    `${index.padStart(indexWidth)}${flag} ${marks.map((mark, i) => mark.padStart(widths[i]!)).join(' ')}  `;
  const head = prefixOf('index', ' ', names);
  const columns = style.listsCommands ? Infinity : style.columns;

  const lines = rows.flatMap(({ entry, isConflict, marks }, i) => {
    const [first, ...rest] = style.listsCommands ? entryLines(entry) : [entrySummary(entry)];
    const shown = [
      `${prefixOf(String(entry.index), isConflict ? CONFLICT : ' ', marks)}${first ?? ''}`,
      ...rest.map((line) => `${' '.repeat(head.length)}${line}`),
    ].map((line) => inTermColour(line, entry.term, { ...style, columns }));
    const isAfterGap = i > 0 && rows[i - 1]!.entry.index < entry.index - 1;
    return isAfterGap ? ['…'.padStart(indexWidth), ...shown] : shown;
  });
  const used = new Set(rows.flatMap(({ isConflict, marks }) => (isConflict ? [CONFLICT, ...marks] : marks)));
  const symbols = [...SYMBOLS].flatMap(([symbol, meaning]) =>
    used.has(symbol) ? `${symbol}: ${meaning}` : [],
  );
  return {
    head: `${head}entry`,
    rows: lines,
    legend: symbols.length === 0 ? [LEGEND] : [LEGEND, symbols.join('   ')],
  };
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

function rowsAt(index: number, reports: readonly LogReport[]): Row[] {
  const copies = reports.map((report) =>
    report.state === 'up' ? report.entries.find((entry) => entry.index === index) : undefined,
  );
  const terms = [...new Set(copies.flatMap((copy) => copy?.term ?? []))].sort((a, b) => a - b);
  return terms.map((term) => {
    const same = copies.flatMap((copy) => (copy?.term === term ? copy : []));
    const isCommitted = same.some(({ state }) => state === 'committed' || state === 'applied');
    const marks = reports.map((report, i) => {
      const copy = copies[i];
      if (copy !== undefined) return copy.term === term ? `${term}${STATE_MARKS[copy.state]}` : ABSENT;
      if (report.state !== 'up') return UNKNOWN;
      if (index > report.lastIndex) return ABSENT;
      // On a busy cluster, the nodes report different ranges. But all nodes commit the same entry at an index, whereas an
      // uncommitted entry may differ from what this node has there.
      if (!isCommitted || index > report.commitIndex) return UNKNOWN;
      if (index < report.firstIndex) return COMPACTED;
      return `${term}${STATE_MARKS[index <= report.appliedIndex ? 'applied' : 'committed']}`;
    });
    return {
      entry: same.find(({ kind }) => kind !== 'unread') ?? same[0]!,
      isConflict: terms.length > 1,
      marks,
    };
  });
}
