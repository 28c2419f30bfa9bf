import { oneLine } from '../../lib/util/text.ts';
import type { LogReport, NodeLog, RaftEvent, ReportedEntry } from '../../protocol/client/log-report.ts';
import { clipToWidth } from './display-width.ts';

/** ANSI colours in the order of the Raft page: blue, yellow, green, magenta, cyan, red. */
const TERM_COLOURS = [34, 33, 32, 35, 36, 31];
const COMMANDS_IN_SUMMARY = 3;

export interface LogStyle {
  /** The width at which lines are clipped; Infinity for a pipe. */
  readonly columns: number;
  readonly hasColours: boolean;
  /** Whether to list the commands of each batch, unclipped, instead of a summary. */
  readonly listsCommands?: boolean | undefined;
}

export function styleOfStdout(): LogStyle {
  const { stdout } = process;
  return { columns: stdout.columns || Infinity, hasColours: stdout.isTTY && stdout.hasColors() };
}

/** Escapes text for a terminal, clips it, and gives it the colour of a term. */
export function inTermColour(text: string, term: number, { columns, hasColours }: LogStyle): string {
  const colour = TERM_COLOURS.at((term - 1) % TERM_COLOURS.length)!;
  const shown = clipToWidth(oneLine(text), columns);
  return hasColours ? `\x1b[${colour}m${shown}\x1b[39m` : shown;
}

export function logsIn(reports: readonly LogReport[]): NodeLog[] {
  return reports.filter((report) => report.state === 'up');
}

/** Returns an escaped line with a node's role, term and vote, or with the reason why they are unknown. */
export function nodeLine(report: LogReport): string {
  if (report.state !== 'up') return oneLine(`node ${report.id}: ${report.problem}`);
  const { id, role, term, vote } = report;
  const voted = vote === null ? 'no vote' : `voted for ${vote}`;
  return oneLine(`node ${id}: ${role === 'preCandidate' ? 'pre-candidate' : role}, term ${term}, ${voted}`);
}

/** Returns the reported commands of an entry, and the number of the remaining ones. */
export function entryLines({ lines, more }: ReportedEntry): readonly string[] {
  return more === 0 ? lines : [...lines, `+${more} more`];
}

/** Describes an entry in one line: a batch by its size and its first distinct commands. */
export function entrySummary({ lines, more }: ReportedEntry): string {
  const count = lines.length + more;
  if (count <= 1) return lines[0] ?? '';
  const shown = [...new Set(lines)].slice(0, COMMANDS_IN_SUMMARY);
  return `${count} commands: ${shown.join('; ')}${shown.length < count ? '; …' : ''}`;
}

/** Returns the events of all nodes, oldest first. */
export function timelineOf(reports: readonly LogReport[]): RaftEvent[] {
  return logsIn(reports)
    .flatMap(({ events }) => events)
    .sort((a, b) => a.time - b.time);
}

export function eventLine({ time, term, text }: RaftEvent, style: LogStyle): string {
  const clock = `${new Date(time).toTimeString().slice(0, 8)}.${String(time % 1000).padStart(3, '0')}  `;
  return `${clock}${inTermColour(text, term, { ...style, columns: style.columns - clock.length })}`;
}
