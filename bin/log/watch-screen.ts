import type { LogReport, RaftEvent } from '../../protocol/client/log-report.ts';
import { clipToWidth } from './display-width.ts';
import { logTable } from './log-table.ts';
import { eventLine, type LogStyle, nodeLine, timelineOf } from './log-text.ts';

export const WATCHED_ENTRIES = 12;
const MAX_EVENTS = 12;
/** The timeline gets this share of the rows before anything else is placed. */
const TIMELINE_SHARE = 1 / 4;
/** The table's head, and the empty lines above and below the table. */
const TABLE_FRAME_ROWS = 3;

/** The Raft view of `cordwood status --watch`. */
export class WatchScreen {
  /** Oldest first. Includes the events of nodes that have since stopped or restarted. */
  #events: readonly RaftEvent[] = [];

  /** Returns at most `rows` lines, none of which wraps. In a short terminal, the entries give way first, then the nodes. */
  draw(reports: readonly LogReport[], rows: number, style: LogStyle): string[] {
    const known = [...this.#events, ...timelineOf(reports)].map(
      (event) => [`${event.time} ${event.text}`, event] as const,
    );
    this.#events = [...new Map(known).values()].sort((a, b) => a.time - b.time).slice(-MAX_EVENTS);
    const free = rows - Math.min(this.#events.length, Math.ceil(rows * TIMELINE_SHARE));
    const nodes = nodeLines(reports, free).map((line) => clipToWidth(line, style.columns));
    const above = [...nodes, ...tableLines(reports, free - nodes.length, style)];
    const events = this.#events.slice(Math.max(0, this.#events.length - (rows - above.length)));
    return [...above, ...events.map((event) => eventLine(event, style))];
  }
}

/** If not all nodes fit, followers are omitted first. */
function nodeLines(reports: readonly LogReport[], rows: number): string[] {
  if (reports.length <= rows) return reports.map(nodeLine);
  if (rows === 0) return [];
  const rank = (report: LogReport): number =>
    report.state !== 'up' ? 1 : report.role === 'leader' ? 0 : report.role === 'follower' ? 2 : 1;
  const shown = reports.toSorted((a, b) => rank(a) - rank(b)).slice(0, rows - 1);
  return [...shown.map(nodeLine), `+${reports.length - shown.length} more nodes`];
}

function tableLines(reports: readonly LogReport[], rows: number, style: LogStyle): string[] {
  // A lower limit keeps the last entries of a node that is behind, which cutting off the oldest rows would lose.
  for (let limit = WATCHED_ENTRIES; ; limit--) {
    const table = logTable(reports, limit, style);
    const room = rows - TABLE_FRAME_ROWS - table.legend.length;
    if (room < 1 || table.rows.length === 0) return [];
    if (table.rows.length > room && limit > 1) continue;
    const clip = (line: string): string => clipToWidth(line, style.columns);
    return ['', clip(table.head), ...table.rows.slice(-room), ...table.legend.map(clip), ''];
  }
}
