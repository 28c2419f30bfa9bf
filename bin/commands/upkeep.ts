import type { Command } from 'commander';
import { clusterOptions, type ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { ExitCode } from '../../lib/command-line/exit-codes.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { printLine } from '../../lib/command-line/print.ts';
import { oneLine } from '../../lib/util/text.ts';
import { withAdmin } from './member.ts';

const TIMEOUT_MS = 600_000;
const RESTORE_FIRST =
  'if a backup has these keys, restore them before you run discard: cordwood restore BACKUP --lost';
const REPAIR_RUNS =
  'if the discarded data belongs to a workflow, check and repair its runs: ' +
  'cordwood queue push workflow:NAME/upkeep \'{"task":"mend"}\' --json-value';

export function register(program: Command): void {
  registerVacuum(program);
  registerDiscard(program);
}

function registerDiscard(program: Command): void {
  const command = program
    .command('discard')
    .summary('discard damaged keys and jobs that no node can read')
    .description(
      'Discards the pages of keys, jobs and stack values that are damaged on all members, so that ' +
        'their data is treated as absent. Queues whose settings were lost are paused. Prints what ' +
        'was discarded. If lost data remains, prints the next step and exits with status 1.',
    )
    .option('--dry-run', 'show what would be discarded, and change nothing');
  clusterOptions(command, TIMEOUT_MS).action(discard);
}

async function discard(options: ClusterOptions & { readonly dryRun?: boolean }): Promise<void> {
  const { dryRun, json, timeout: timeoutMs } = options;
  const result = await withAdmin(options, (admin) => admin.discardLost({ dryRun, timeoutMs }));
  const mayBeOf = (part: string): boolean => result.parts?.includes(part) ?? result.discarded.length > 0;
  const lines = [
    ...result.discarded.map((text) => `${dryRun === true ? 'would discard' : 'discarded'} ${text}`),
    ...result.left.map((text) => `left ${text}`),
    ...(dryRun === true && mayBeOf('map') ? [RESTORE_FIRST] : []),
    ...(dryRun !== true && ['map', 'queue'].some(mayBeOf) ? [REPAIR_RUNS] : []),
  ];
  if (result.left.length > 0) process.exitCode = ExitCode.negative;
  if (json === true) printLine(JSON.stringify(result));
  else
    for (const line of lines.length > 0 ? lines : ['no data is known to be lost']) printLine(oneLine(line));
}

function registerVacuum(program: Command): void {
  const command = program
    .command('vacuum')
    .summary('remove deleted data from the disks of all members now')
    .description(
      'Makes all members rewrite their files to erase previously deleted data. Members ' +
        'continue to serve requests during the vacuum, and the vacuum continues if this ' +
        'command times out. Exit status 1 unless all members have finished.',
    )
    .option(
      '--index <n>',
      'wait for the earlier vacuum that printed this index, instead of starting a new one',
      integer('--index', 1, Number.MAX_SAFE_INTEGER),
    );
  clusterOptions(command, TIMEOUT_MS).action(vacuum);
}

async function vacuum(options: ClusterOptions & { readonly index?: number }): Promise<void> {
  const result = await withAdmin(options, (admin) =>
    admin.vacuum({ index: options.index, timeoutMs: options.timeout }),
  );
  if (!result.done) process.exitCode = ExitCode.negative;
  if (options.json === true) {
    printLine(JSON.stringify(result));
    return;
  }
  for (const { id, state, reason } of result.members)
    printLine(`node ${id}: ${state}${reason === null ? '' : `: ${oneLine(reason)}`}`);
  if (!result.done)
    printLine(
      `not all members have finished the vacuum. To continue waiting, run this again with --index ${result.index}`,
    );
}
