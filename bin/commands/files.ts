import { type Command, Option } from 'commander';
import { PART_OPTIONS } from '../../lib/built-in/copy-imports.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import type { RestoreIntoOptions } from '../../lib/restore/selective/restore-into.ts';
import {
  type ClusterOptions,
  clusterOptions,
  connectionOptions,
} from '../../lib/command-line/cluster-options.ts';
import { integer, time } from '../../lib/command-line/numbers.ts';
import type { BackupCommandOptions } from '../files/backup.ts';
import type { InspectOptions } from '../files/inspect.ts';
import type { RecoverOptions } from '../../lib/restore/recover/recover.ts';
import { MAX_MEMBERS } from '../../protocol/constants.ts';
import type { RestoreOptions } from '../../lib/restore/cluster/restore.ts';
import type { UndoOptions } from '../../lib/restore/undo/undo.ts';

/** Adds the commands for backups, and for the data of stopped nodes. They need much of a node, so they load it late. */
export function register(program: Command): void {
  registerBackup(program);
  registerUndo(program);
  registerRestore(program);
  registerResume(program);
  registerInspect(program);
  registerRecover(program);
}

function registerBackup(program: Command): void {
  const command = program
    .command('backup')
    .summary('write the whole state of a running cluster to a file')
    .description(
      'Writes the whole state of a running cluster to a file, including every write that ' +
        'was acknowledged before the backup started. The file gets its final name only after ' +
        'it is complete, verified and flushed to disk. Restore it with cordwood restore.',
    )
    .argument('<file>', 'file to write; with --keep, the backup directory')
    .option('--force', 'replace an existing file, or the target of a link')
    .option('--namespace <name>', 'back up only this namespace')
    .option(
      '--keep <n>',
      'write a timestamped file, then delete all but the newest n backups in the directory',
      integer('--keep', 1, 1_000_000),
    );
  clusterOptions(command).action(async (file: string, options: BackupCommandOptions) => {
    const { backup } = await import('../files/backup.ts');
    process.exitCode = await backup(file, options);
  });
}

export const MACHINE_HELP =
  'module whose default export creates your custom state machine, if one is needed to read the backup';

function unknownJobsOption(): Option {
  return new Option(
    '--unknown-jobs <action>',
    'what to do with jobs that may have finished: run them again (the default), restore them as failed, or skip them',
  ).choices(['run', 'fail', 'skip']);
}

function registerUndo(program: Command): void {
  const command = program
    .command('undo')
    .summary('restore the data that one drop, clear, discard or deletion removed')
    .description(
      'Restores the data that one destructive command removed into a running cluster. Each deletion can be undone ' +
        'once. Shows the plan and asks for confirmation. Newer data is never overwritten, and items that are skipped ' +
        'for that reason are listed. cordwood inspect prints the undo command for each deletion. ' +
        'The command needs the same permissions and memory as a restore of selected data.',
    )
    .argument('<backup>', 'the URL or directory given to --backup-to')
    .argument('<index>', 'log index of the deletion, as printed by cordwood inspect')
    .option('--dry-run', 'show what would be done, but change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option('--other-cluster', 'allow restoring into a cluster other than the one where the data was deleted')
    .option('--accept-cancelled', 'restore a workflow run even if deleting it cancelled its child runs')
    .option('--accept-stale', 'continue even if the backup history is not up to date')
    .addOption(unknownJobsOption())
    .option('--machine <file>', MACHINE_HELP);
  clusterOptions(sourceOptions(command), 30_000).action(
    async (url: string, entry: string, options: UndoOptions) => {
      const { undo } = await import('../../lib/restore/undo/undo.ts');
      process.exitCode = await undo(url, entry, options);
    },
  );
}

function registerResume(program: Command): void {
  const command = program
    .command('resume')
    .summary('resume the queues that restore or recover has paused')
    .description(
      'Resumes the queues that restore or recover has paused, in all namespaces ' +
        'and in BullMQ. Queues that were paused before that, or have been paused again since, stay paused. ' +
        'If the restored data is from an earlier version, or from an upgrade that was not activated, a later pause ends too. ' +
        'It needs a client port and a state machine with maps; if you lack either, restore with --no-paused.',
    )
    .option('--namespace <name>', 'resume only the queues in this namespace');
  clusterOptions(command, 30_000).action(async (options: ClusterOptions) => {
    const { resume } = await import('../../lib/restore/copy/resume.ts');
    await resume(options);
  });
}

const FOR_CHOICE = ['--to', '--history', '--accept-gaps', '--backup-key-file'];
const FOR_ANY_TASK = '  For any task:';
const FOR_NEW_CLUSTER = [
  '--cluster',
  '--cluster-name',
  '--voters',
  '--data',
  '--id',
  '--new-id',
  '--reuse-ids',
];

function registerRestore(program: Command): void {
  const command = program
    .command('restore')
    .summary('create a new cluster from a backup, or restore selected data into a running cluster')
    .description(
      'Writes the data directories of a new cluster that starts with the state in a backup. The new cluster ' +
        'has its own ID, so nodes and clients of the old cluster cannot connect to it. With --namespace, --map, ' +
        '--queue or a similar option, copies only the selected data into a running cluster instead. That needs ' +
        'about 1 GB of memory, up to 1 KB more for each job, space in TMPDIR, and the read and write permissions, ' +
        'including on the counters and maps whose names begin with cordwood:restore:.',
    )
    .argument('<backup>', 'file written by cordwood backup, or the URL or directory given to --backup-to')
    .option(
      '--to <time>',
      'point to restore: a time with its time zone, "10m ago", or a log index (default: the latest state)',
    )
    .option(
      '--accept-gaps',
      'start from the newest base snapshot even if it lacks data that an older one has; if CRDT data is missing, use an older copy',
    );
  newClusterOptions(sourceOptions(command), 'backup').option(
    '--dry-run',
    'show the plan, but change nothing',
  );
  const before = command.options.length;
  command.option(
    '--namespace <name>',
    'restore this namespace into a running cluster; with --map, --queue or a similar option, the namespace to restore from',
    once('--namespace'),
  );
  for (const kind of PART_OPTIONS)
    command.option(`--${kind} <name>`, `restore only the ${kind} data with this name`, once(`--${kind}`));
  command.option(
    '--lost',
    'restore only the map keys that fail with DATA_LOST; run this before cordwood discard; a lost value is restored only if the backup has the same revision',
  );
  const parts = command.options.slice(before);
  command
    .option('--as <name>', 'restore the selected data under this name')
    .option('--machine <file>', MACHINE_HELP)
    .option(
      '--only-missing',
      'if the target already has data, restore only the missing keys, jobs, counters and stacks; an empty stack and a counter at 0 count as existing',
    )
    .option('--merge', 'like --only-missing, but also add to existing counters and push onto existing stacks')
    .option('--replace', 'if the target already has data, delete that data first; implies --repeat-jobs')
    .option(
      '--repeat-jobs',
      'also restore jobs that have finished since the restore point; these jobs run again',
    )
    .addOption(unknownJobsOption());
  const forPart = command.options.slice(before);
  connectionOptions(command).option(
    '--timeout <time>',
    'timeout for each command',
    time('--timeout', { min: 1, max: 3_600_000 }),
    30_000,
  );
  const forRunning = command.options.slice(before);
  // The tasks are subheadings of one section, where scripts that read the help look for all options.
  const taskOf = (option: Option): string => {
    if (FOR_CHOICE.includes(option.long!)) return 'Options:\n  Choose the state:';
    if (FOR_NEW_CLUSTER.includes(option.long!)) return '  Make a new cluster:';
    if (option.long === '--lost') return '  Restore lost keys:';
    if (forPart.includes(option)) return '  Copy a part into a running cluster:';
    return forRunning.includes(option) ? '  Reach the running cluster:' : FOR_ANY_TASK;
  };
  for (const option of command.options) option.helpGroup(taskOf(option));
  command.optionsGroup(FOR_ANY_TASK).helpOption('-h, --help', 'print this help');
  command.action(async (source: string, options: RestoreOptions & RestoreIntoOptions) => {
    const isGiven = (option: Option): boolean =>
      command.getOptionValueSource(option.attributeName()) === 'cli';
    const isPart = parts.some(isGiven);
    const stray = (
      isPart ? command.options.filter(({ long }) => FOR_NEW_CLUSTER.includes(long!)) : forRunning
    ).find(isGiven);
    // Each host may compute another plan, but all must write the same log.
    if (stray?.long === '--unknown-jobs')
      throw new UsageError(
        '--unknown-jobs cannot be used for a new cluster, which gets all jobs of the restore point. Nothing was ' +
          'written. Its queues start paused: cancel the listed jobs that must not run, and then run cordwood resume',
      );
    if (stray !== undefined) {
      const use = isPart
        ? 'a new cluster, and cannot be used when restoring selected data into a running cluster'
        : 'restoring selected data: add --namespace, --map or --queue';
      throw new UsageError(`${stray.long} is for ${use}`);
    }
    const { refuseDirectory } = await import('../../lib/restore/source/backup-source.ts');
    refuseDirectory(source);
    process.exitCode = await (isPart
      ? import('../../lib/restore/selective/restore-into.ts').then(({ restoreInto }) =>
          restoreInto(source, options),
        )
      : import('../../lib/restore/cluster/restore.ts').then(({ restore }) => restore(source, options)));
  });
}

/** By default the last value would win, and the other data would stay lost without a word. */
export function once(flag: string): (name: string, before: string | undefined) => string {
  return (name, before) => {
    if (before !== undefined) throw new UsageError(`${flag} takes one name: run the command once for each`);
    return name;
  };
}

function registerInspect(program: Command): void {
  const command = program
    .command('inspect')
    .summary("verify a backup or a stopped node's directory")
    .description(
      "Reads a stopped node's data directory, or a backup file, verifies every checksum in it, and prints " +
        'what it contains. For a continuous backup, lists the times that can be restored, and the commands ' +
        'that have deleted data. Changes nothing. Exit status 1 if data is damaged or missing.',
    )
    .argument(
      '<path>',
      'data directory, file written by cordwood backup, or the URL or directory given to --backup-to',
    )
    .option('--records', 'list every record of the log')
    .option(
      '--verify',
      'read every object of a continuous backup; files and directories are always read in full',
    )
    .option(
      '--since <time>',
      'list deletions from this time on (default: at least those of the last day; with --json, those in the newest 256 MiB)',
    )
    .option(
      '--max-age <time>',
      'exit with status 1 if nothing was uploaded to the backup for this long; an idle cluster is allowed one extra day',
      time('--max-age', { min: 1000, max: 3650 * 86_400_000 }),
    );
  sourceOptions(command)
    .option('--json', 'print JSON; with --records, one line per record precedes the report')
    .action(async (path: string, options: InspectOptions) => {
      const { inspect } = await import('../files/inspect.ts');
      process.exitCode = await inspect(path, options);
    });
}

function registerRecover(program: Command): void {
  const command = program
    .command('recover')
    .summary(
      'create a new cluster after the permanent loss of a majority of the nodes, or of data needed to apply the log',
    )
    .description(
      'Use this when a majority of the nodes is lost permanently, or when cordwood explain recommends it. Reads ' +
        'the remaining data directories, shows which has the most data and which commands would be dropped, asks ' +
        'for confirmation, and writes the data directories of a new cluster that starts with that data. The old ' +
        'directories stay unchanged; a node that starts from an old directory cannot join the new cluster.',
    )
    .argument('<dir...>', 'data directories of stopped nodes; give all that remain');
  newClusterOptions(command, 'old directories')
    .option('--dry-run', 'show what would be done, but change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option(
      '--machine <file>',
      'module whose default export creates your custom state machine; used to list the commands that would be dropped',
    )
    .option(
      '--force',
      'proceed even if the directories form a majority, so that the old cluster could run without recovery',
    )
    .action(async (directories: string[], options: RecoverOptions) => {
      const { recover } = await import('../../lib/restore/recover/recover.ts');
      process.exitCode = await recover(directories, options);
    });
}

export function sourceOptions(command: Command): Command {
  return command
    .option(
      '--history <name>',
      'the history to use, if several clusters have written to the same continuous backup',
    )
    .option(
      '--backup-key-file <file>',
      'file with the keys of an encrypted backup (env: CORDWOOD_BACKUP_KEY_FILE)',
    );
}

/**
 * `source`: the data from which the new cluster is created. It must be the same on every host where a part of the
 * cluster is written.
 */
function newClusterOptions(command: Command, source: string): Command {
  return command
    .option('--cluster <list>', 'peer addresses host:port,… of the new nodes 1, 2, …')
    .addOption(
      new Option('--cluster-name <cluster>', 'name of the new cluster (default: the name of the source)').env(
        'CORDWOOD_CLUSTER_NAME',
      ),
    )
    .option(
      '--voters <n>',
      "number of voters, for an app that uses autopilot; replaces --cluster, and --data is the app's dataDir",
      integer('--voters', 1, MAX_MEMBERS),
    )
    .option('--data <dir>', "where to write: node N's directory is DIR/N, or DIR itself with --id")
    .option('--id <n>', 'write only the directory of this node', integer('--id', 1, MAX_MEMBERS))
    .option(
      '--new-id <text>',
      'any text; required to create a second cluster from the same source at the same addresses',
    )
    .option('--paused', 'pause the restored queues until cordwood resume (default for a new cluster)')
    .option(
      '--no-paused',
      'let the queues of a new cluster run at once, although finished jobs may run again',
    )
    .option(
      '--reuse-ids',
      'continue job IDs, revisions and fencing tokens from their restored values; values issued after that point will be issued again',
    )
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Either write all directories on one host, without --id, and copy each to its
node, or run the command on every host, each with its own --id and with the
same ${source}, --cluster and --new-id everywhere.`,
    );
}
