import type { ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { visibleText } from '../../lib/command-line/print.ts';
import { oneLine } from '../../lib/util/text.ts';
import type { LogReport } from '../../protocol/client/log-report.ts';
import { findCluster, type FoundNode, noAnswer } from '../cluster/find-nodes.ts';
import { ClusterLogs } from './cluster-logs.ts';
import { logsIn, logTable, styleOfStdout } from './log-table.ts';
import { printRepeatedly } from './print-repeatedly.ts';

const MAX_ENTRIES = 12;
const [CURSOR_HOME, CLEAR_LINE, CLEAR_BELOW] = ['\x1b[H', '\x1b[K', '\x1b[J'];

/**
 * Runs `cordwood status --watch`. It shows the Raft view if any node provides its log to this user, and otherwise the
 * table of `statusTable`. With `--json`, it repeats the output of `cordwood status --json`.
 */
export async function watchStatus(
  options: ClusterOptions,
  statusTable: (found: readonly FoundNode[]) => string,
): Promise<void> {
  const { json = false, timeout } = options;
  const logs = new ClusterLogs(options, { limit: MAX_ENTRIES });
  const hasLogs = (): boolean => logsIn(logs.reports).length > 0;
  let found: readonly FoundNode[] = [];
  let isFinding = false;
  const refresh = async (): Promise<void> => {
    // Repeating a request without the permission would fill the audit log with refusals.
    if (!json && (hasLogs() || !logs.failure.code.startsWith('UNAUTH'))) await logs.refresh();
    if (hasLogs() || isFinding) return;
    isFinding = true;
    ({ found } = await findCluster(options, timeout).finally(() => (isFinding = false)));
  };
  const view = (): string => {
    if (json) return oneLine(JSON.stringify({ nodes: found }));
    if (hasLogs()) return fitToScreen(logs.reports);
    return visibleText(
      `${statusTable(found)}\nLogs, votes and the timeline are unavailable: ${logs.failure.message}`,
    );
  };
  await refresh();
  if (found.some(({ refusal }) => refusal !== undefined) && found.every(({ status }) => status === null))
    throw noAnswer(found);
  let shown = '';
  let failure: Error | undefined;
  await printRepeatedly(() => {
    if (failure !== undefined) throw failure;
    const text = view();
    refresh().catch((error: unknown) => (failure = error as Error));
    if (text === shown) return '';
    shown = text;
    if (json || !process.stdout.isTTY) return `${text}\n`;
    return `${CURSOR_HOME}${CLEAR_LINE}${text.replaceAll('\n', `\n${CLEAR_LINE}`)}\n${CLEAR_BELOW}`;
  });
}

/** Shows fewer entries and events in a short terminal, so that the roles at the top remain visible. */
function fitToScreen(reports: readonly LogReport[]): string {
  const rows = (process.stdout.rows || Infinity) - 1;
  for (let entries = MAX_ENTRIES; ; entries--) {
    const lines = logTable(reports, { entries, events: Math.max(3, entries) }, styleOfStdout()).split('\n');
    if (lines.length <= rows || entries === 1) return lines.slice(0, rows).join('\n');
  }
}
