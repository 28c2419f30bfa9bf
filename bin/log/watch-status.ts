import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { visibleText } from '../../lib/command-line/print.ts';
import { oneLine } from '../../lib/util/text.ts';
import { findCluster, type FoundNode, noAnswer } from '../cluster/find-nodes.ts';
import { ClusterLogs } from './cluster-logs.ts';
import { logsIn, styleOfStdout } from './log-text.ts';
import { INTERVAL_MS, printRepeatedly } from './print-repeatedly.ts';
import { WATCHED_ENTRIES, WatchScreen } from './watch-screen.ts';

const VIEWS_UNTIL_IDLE = 5;
const IDLE_INTERVAL_MS = 2_000;
/** A node that responds later appears in the following view, so that a paused node does not delay the others. */
const RESPONSE_WAIT_MS = 100;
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
  const logs = new ClusterLogs(options, { limit: WATCHED_ENTRIES });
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
  const screen = new WatchScreen();
  /** What `drawn` was made from. */
  let drawnFrom = '';
  let drawn = '';
  const raftView = (): string => {
    const { reports } = logs;
    const style = styleOfStdout();
    // The cursor rests on the last row.
    const rows = Math.max(1, (process.stdout.rows || Infinity) - 1);
    const source = JSON.stringify([reports, rows, style]);
    if (source !== drawnFrom) [drawnFrom, drawn] = [source, screen.draw(reports, rows, style).join('\n')];
    return drawn;
  };
  const view = (): string => {
    if (json) return oneLine(JSON.stringify({ nodes: found }));
    // The timeline stays while all nodes are down.
    if (hasLogs() || (drawn !== '' && found.every(isDown))) return raftView();
    return visibleText(
      `${statusTable(found)}\nLogs, votes and the timeline are unavailable: ${logs.failure.message}`,
    );
  };
  await refresh();
  if (found.some(({ refusal }) => refusal !== undefined) && found.every(({ status }) => status === null))
    throw noAnswer(found);
  let shown = '';
  let unchangedViews = 0;
  let failure: Error | undefined;
  const next = (): string => {
    if (failure !== undefined) throw failure;
    const text = view();
    unchangedViews = text === shown ? unchangedViews + 1 : 0;
    if (text === shown) return '';
    shown = text;
    if (json || !process.stdout.isTTY) return `${text}\n`;
    return `${CURSOR_HOME}${CLEAR_LINE}${text.replaceAll('\n', `\n${CLEAR_LINE}`)}\n${CLEAR_BELOW}`;
  };
  await printRepeatedly(next, async () => {
    await delay(json ? INTERVAL_MS : refreshIntervalMs(unchangedViews));
    const refreshed = refresh().catch((error: unknown) => (failure = error as Error));
    await Promise.race([refreshed, delay(RESPONSE_WAIT_MS)]);
  });
}

/** Returns the pause before the next requests. Nearly all CPU time goes into requests, so an idle cluster is asked less often. */
export function refreshIntervalMs(unchangedViews: number): number {
  return unchangedViews < VIEWS_UNTIL_IDLE ? INTERVAL_MS : IDLE_INTERVAL_MS;
}

function isDown({ status, refusal }: FoundNode): boolean {
  return status === null && refusal === undefined;
}
