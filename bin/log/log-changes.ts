import { namedNodes, oneLine } from '../../lib/util/text.ts';
import type { LogReport, NodeLog, RaftEvent, ReportedEntry } from '../../protocol/client/log-report.ts';
import { clipToWidth } from './display-width.ts';
import {
  entryLines,
  entrySummary,
  eventLine,
  inTermColour,
  type LogStyle,
  logsIn,
  nodeLine,
} from './log-text.ts';

/** In a narrow terminal, a line wraps rather than lose the whole description of its entry. */
const MIN_SUMMARY_COLUMNS = 30;

/** An inclusive range of one node's log that was missed between two reports. */
export interface SkippedEntries {
  readonly node: number;
  readonly first: number;
  readonly last: number;
}

/** Turns successive reports into the lines of `cordwood log --follow`. */
export class LogChanges {
  readonly #columns: number;
  /** Clips nothing: only the summary of an entry is shortened. */
  readonly #style: LogStyle;
  /** The last log of each node is retained while the node is unavailable, so that nothing is repeated on its return. */
  readonly #logs = new Map<number, NodeLog>();
  #nodeLines: readonly string[] = [];

  constructor(printed: readonly LogReport[], style: LogStyle) {
    this.#columns = style.columns;
    this.#style = { ...style, columns: Infinity };
    this.next(printed);
  }

  /** Returns an escaped line for each change since the previous call. */
  next(reports: readonly LogReport[]): string[] {
    const logs = logsIn(reports);
    const nodeLines = reports.map(nodeLine);
    const events = logs.flatMap((log) => this.#newEvents(log)).sort((a, b) => a.time - b.time);
    const lines = [
      ...events.map((event) => eventLine(event, this.#style)),
      ...nodeLines.filter((line) => !this.#nodeLines.includes(line)),
      ...this.skippedIn(reports).map(({ node, first, last }) =>
        oneLine(`node ${node}: entries ${first} to ${last} are not shown`),
      ),
      ...this.#changedEntries(logs),
    ];
    this.#nodeLines = nodeLines;
    for (const log of logs) this.#logs.set(log.id, log);
    return lines;
  }

  /** Returns the entries that lie between the reports last passed to `next` and these reports. */
  skippedIn(reports: readonly LogReport[]): SkippedEntries[] {
    return logsIn(reports).flatMap(({ id, entries: [oldest], lastIndex }) => {
      const known = this.#logs.get(id);
      if (known === undefined) return [];
      // The leader of another term may have overwritten the uncommitted entries that were shown.
      const isContinued = known.entries.some(({ term }) => term === oldest?.term);
      const uncommitted = isContinued
        ? undefined
        : known.entries.find(({ index }) => index > known.commitIndex);
      const first = uncommitted?.index ?? known.lastIndex + 1;
      const last = (oldest?.index ?? lastIndex + 1) - 1;
      return first <= last ? [{ node: id, first, last }] : [];
    });
  }

  #newEvents({ id, events }: NodeLog): RaftEvent[] {
    const known = this.#logs.get(id)?.events ?? [];
    return events.filter(({ time, text }) => !known.some((old) => old.time === time && old.text === text));
  }

  /** Nodes on which the same entry has reached the same state share a line. */
  #changedEntries(logs: readonly NodeLog[]): string[] {
    const changes = new Map<string, { entry: ReportedEntry; ids: number[] }>();
    for (const { id, entries } of logs) {
      const known = new Map(this.#logs.get(id)?.entries.map((entry) => [entry.index, entry]));
      for (const entry of entries) {
        const { index, term, state } = entry;
        const old = known.get(index);
        if (old?.term === term && old.state === state && (old.kind !== 'unread' || entry.kind === 'unread'))
          continue;
        const key = `${index} ${term} ${state} ${entry.kind}`;
        changes.set(key, { entry, ids: [...(changes.get(key)?.ids ?? []), id] });
      }
    }
    return [...changes.values()]
      .sort((a, b) => a.entry.index - b.entry.index)
      .map(({ entry, ids }) => this.#entryLine(entry, ids));
  }

  #entryLine(entry: ReportedEntry, ids: readonly number[]): string {
    const before = `${entry.index} t${entry.term} `;
    const after = `  ${entry.state} on ${namedNodes(ids)}`;
    const columns = Math.max(MIN_SUMMARY_COLUMNS, this.#columns - before.length - after.length);
    const content = this.#style.listsCommands
      ? entryLines(entry).join('; ')
      : clipToWidth(oneLine(entrySummary(entry)), columns);
    return inTermColour(`${before}${content}${after}`, entry.term, this.#style);
  }
}
