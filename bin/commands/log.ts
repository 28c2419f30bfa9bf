import { type Command, Option } from 'commander';
import { clusterOptions, type ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { oneLine } from '../../lib/util/text.ts';
import { DEFAULT_LOG_ENTRIES, type LogReport, MAX_LOG_ENTRIES } from '../../protocol/client/log-report.ts';
import { ClusterLogs, VIEW_TIMEOUT_MS } from '../log/cluster-logs.ts';
import { LogChanges, type SkippedEntries } from '../log/log-changes.ts';
import { logTable } from '../log/log-table.ts';
import { eventLine, type LogStyle, nodeLine, styleOfStdout, timelineOf } from '../log/log-text.ts';
import { printRepeatedly } from '../log/print-repeatedly.ts';

const SHOWN_EVENTS = 20;

interface LogOptions extends ClusterOptions {
  readonly follow?: boolean;
  readonly commands?: boolean;
  readonly limit: number;
  readonly from?: number;
}

/** Adds `cordwood log`. */
export function register(program: Command): void {
  const log = program
    .command('log')
    .summary('show the Raft log of every node, side by side')
    .description(
      'Shows the role, term, vote and latest log entries of every node, and a timeline of elections, truncations ' +
        'and snapshot transfers. Works without a leader or a quorum. Requires the permissions "admin" and "read".',
    )
    .option('-f, --follow', 'continue to print changes until interrupted')
    .option(
      '-n, --limit <n>',
      `number of entries, at most ${MAX_LOG_ENTRIES}`,
      integer('--limit', 1, MAX_LOG_ENTRIES),
      DEFAULT_LOG_ENTRIES,
    )
    .addOption(
      new Option('--from <index>', 'show the entries starting at this index')
        .argParser(integer('--from', 1, 10 ** 15 - 1))
        .conflicts('follow'),
    )
    .addOption(
      new Option('--commands', 'list the first 8 commands of each batch, and do not shorten lines').conflicts(
        'json',
      ),
    );
  clusterOptions(log, VIEW_TIMEOUT_MS).action(showLog);
}

async function showLog(options: LogOptions): Promise<void> {
  const { follow = false, json = false, from, limit } = options;
  // Entries that arrive between two requests are missed unless the window includes them.
  const logs = new ClusterLogs(options, { from, limit: follow && !json ? MAX_LOG_ENTRIES : limit });
  await logs.refresh();
  if (logs.reports.length === 0) throw logs.failure;
  // A node that has compacted its log starts later, and its entries must not displace the requested ones.
  const entries = from === undefined ? limit : Infinity;
  const style = { ...styleOfStdout(), listsCommands: options.commands };
  const asJson = (skipped: readonly SkippedEntries[] = []): string =>
    oneLine(JSON.stringify({ nodes: logs.reports, ...(follow && { skipped }) }));
  process.stdout.write(`${json ? asJson() : logView(logs.reports, entries, style)}\n`);
  if (!follow) return;
  const changes = new LogChanges(logs.reports, style);
  await printRepeatedly(() => {
    const skipped = changes.skippedIn(logs.reports);
    const lines = changes.next(logs.reports);
    const text = lines.length === 0 ? '' : `${json ? asJson(skipped) : lines.join('\n')}\n`;
    void logs.refresh();
    return text;
  });
}

function logView(reports: readonly LogReport[], entries: number, style: LogStyle): string {
  const { head, rows, legend } = logTable(reports, entries, style);
  const events = timelineOf(reports)
    .slice(-SHOWN_EVENTS)
    .map((event) => eventLine(event, { ...style, columns: Infinity }));
  return [...reports.map(nodeLine), '', head, ...rows, ...legend, '', ...events].join('\n');
}
