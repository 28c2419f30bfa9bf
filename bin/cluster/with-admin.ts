import type { ChangeCallOptions, ClusterAdmin } from '../../lib/client/index.ts';
import type { ChangeResult } from '../../lib/node/members/membership-change.ts';
import { oneLine } from '../../lib/util/text.ts';
import type { ClusterOptions } from '../command-line/cluster-options.ts';
import { printError, printLine } from '../terminal/print.ts';
import { whileConnected } from './with-client.ts';

/** Options of every command that changes the cluster. */
export interface ChangeCommandOptions extends ClusterOptions {
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly ifIndex?: number;
}

/** Connects, runs `work`, and closes the connection in any case. */
export function withAdmin<T>(options: ClusterOptions, work: (admin: ClusterAdmin) => Promise<T>): Promise<T> {
  return whileConnected(options, (client) => work(client.admin), {
    connectTimeoutMs: Math.min(options.timeout, 5_000),
    session: false,
    // Any node forwards the request. If the client switched to the leader, it would give up the connection on which the
    // answer arrives.
    preferLeader: false,
  });
}

/**
 * Carries out one change and prints the result.
 *
 * @param unchanged why there was nothing to do, if that is so; the message reveals a mistyped number
 */
export async function changeMembers(
  options: ChangeCommandOptions,
  change: (admin: ClusterAdmin, call: ChangeCallOptions) => Promise<ChangeResult>,
  unchanged = 'the members are as requested',
): Promise<void> {
  const { timeout: timeoutMs, dryRun, force, ifIndex: expectedConfigIndex } = options;
  const result = await withAdmin(options, (admin) =>
    change(admin, { timeoutMs, dryRun, force, expectedConfigIndex }),
  );
  if (options.json === true) {
    printLine(JSON.stringify(result));
    return;
  }
  for (const warning of result.plan.warnings) printError(`warning: ${warning}`);
  if (!result.changed) {
    // This need not mean that somebody else made the change. A leader that was lost before it answered may have made
    // it, and the client then asked the next leader. So the message must show the current members.
    printLine(`nothing to do: ${unchanged}. ${members(result)}`);
    return;
  }
  for (const [i, step] of result.plan.steps.entries()) printLine(`${i + 1}. ${oneLine(step)}`);
  printLine(result.done ? `done. ${members(result)}` : 'nothing was changed (--dry-run)');
}

function members({ config: { voters, learners } }: ChangeResult): string {
  const rest = learners.length === 0 ? '' : `; learners: ${learners.join(', ')}`;
  return `Voters: ${voters.join(', ')}${rest}`;
}
