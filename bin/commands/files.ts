import type { Command, Option } from 'commander';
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
      'Writes the whole state of a running cluster to a file, with everything acknowledged before the command. The file ' +
        'appears under its name only once it is complete, checked and synced. Use it with cordwood restore.',
    )
    .argument('<file>', 'file to write; with --keep, the directory for it')
    .option('--force', 'replace an existing file, or the target of a link')
    .option('--namespace <name>', 'back up only this namespace')
    .option(
      '--keep <n>',
      'name the file after the time, and then delete all but the newest n backups in the directory',
      integer('--keep', 1, 1_000_000),
    );
  clusterOptions(command).action(async (file: string, options: BackupCommandOptions) => {
    const { backup } = await import('../files/backup.ts');
    process.exitCode = await backup(file, options);
  });
}

const MACHINE_HELP =
  'a module whose default export makes your own machine, if the backup cannot be read without';

function registerUndo(program: Command): void {
  const command = program
    .command('undo')
    .summary('bring back what one drop, clear, discard or deletion removed')
    .description(
      'Brings back into a running cluster exactly what one destructive command removed, once. It shows what it will do, ' +
        'asks for confirmation, overwrites nothing newer, and lists what it therefore leaves. cordwood inspect prints this command for each deletion.',
    )
    .argument('<backup>', 'the URL or directory given to --backup-to')
    .argument('<index>', 'the entry of the deletion')
    .option('--dry-run', 'show what would be done, but change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option('--other-cluster', 'bring it back into another cluster than the one that deleted it')
    .option('--accept-cancelled', 'bring back a run although its deletion has cancelled its children')
    .option('--accept-stale', 'go on although the history does not reach the present')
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
      'Resumes the queues that --paused has paused, in all namespaces and in BullMQ. Those that were paused before stay paused.',
    )
    .option('--namespace <name>', 'resume only those of this namespace');
  clusterOptions(command, 30_000).action(async (options: ClusterOptions) => {
    const { resume } = await import('../../lib/restore/copy/resume.ts');
    await resume(options);
  });
}

const FOR_CHOICE = ['--to', '--history', '--accept-gaps', '--backup-key-file'];
const FOR_ANY_TASK = '  For any task:';
const FOR_NEW_CLUSTER = ['--cluster', '--voters', '--data', '--id', '--new-id', '--reuse-ids'];

function registerRestore(program: Command): void {
  const command = program
    .command('restore')
    .summary('create a new cluster from a backup, or restore a part into a running one')
    .description(
      'Writes the data directories of a new cluster that starts with the state in a backup. The new cluster has its own ' +
        'id, so nodes and clients of the old cluster cannot connect to it. With --namespace, --map, --queue or the like, it copies only that into a running cluster instead.',
    )
    .argument('<backup>', 'file written by cordwood backup, or the URL or directory given to --backup-to')
    .option(
      '--to <time>',
      'a time with its zone, "10m ago", or the index of an entry (default: the latest state)',
    )
    .option(
      '--accept-gaps',
      'begin with the newest base, also if it lacks data that an older one has; take older CRDTs for missing ones',
    );
  newClusterOptions(sourceOptions(command), 'backup');
  const before = command.options.length;
  command.option(
    '--namespace <name>',
    'restore this namespace into a running cluster; with the next options, look in it',
    once('--namespace'),
  );
  for (const kind of PART_OPTIONS)
    command.option(`--${kind} <name>`, `restore only the ${kind} data of this name`, once(`--${kind}`));
  command.option(
    '--lost',
    'restore only the keys of maps that fail with DATA_LOST; use it before cordwood discard',
  );
  const parts = command.options.slice(before);
  command
    .option('--as <name>', 'give it this name')
    .option('--machine <file>', MACHINE_HELP)
    .option(
      '--merge',
      'if the cluster has data under that name, add to it; keys that a map has stay as they are',
    )
    .option('--replace', 'if the cluster has data under that name, delete that first; implies --repeat-jobs')
    .option('--repeat-jobs', 'also bring back jobs that have finished since, which then run again');
  const forPart = command.options.slice(before);
  connectionOptions(command).option(
    '--timeout <ms>',
    'time limit of each command',
    time('--timeout', { min: 1, max: 3_600_000 }),
    30_000,
  );
  const forRunning = command.options.slice(before);
  // The tasks are subheadings of one section, where scripts that read the help look for all options.
  const taskOf = (option: Option): string => {
    if (FOR_CHOICE.includes(option.long!)) return 'Options:\n  Choose the state:';
    if (FOR_NEW_CLUSTER.includes(option.long!)) return '  Make a new cluster:';
    if (option.long === '--lost') return '  Bring lost keys back:';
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
    if (stray !== undefined) {
      const use = isPart
        ? 'a new cluster, and a part is restored into a running one'
        : 'a part of the data: add --namespace, --map or --queue';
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
function once(flag: string): (name: string, before: string | undefined) => string {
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
      "Reads a stopped node's data directory, or a backup file, verifies every checksum in it, and prints what it " +
        'contains. Of a continuous backup, it lists the times that can be restored, and the commands that have deleted data. Changes nothing. Exit status 1 if data is damaged or missing.',
    )
    .argument(
      '<path>',
      'data directory, file written by cordwood backup, or the URL or directory given to --backup-to',
    )
    .option('--records', 'list every record of the log')
    .option(
      '--verify',
      'read every object of a continuous backup; files and directories are always read whole',
    )
    .option(
      '--since <time>',
      'list deletions from this time on (default: at least those of the last day; with --json, those in the newest 256 MiB)',
    )
    .option(
      '--max-age <time>',
      'exit status 1 if nothing was shipped for this long; a cluster that is idle gets a day more',
      time('--max-age', { min: 1000, max: 3650 * 86_400_000 }),
    );
  sourceOptions(command)
    .option('--json', 'print JSON; with --records a line for each record first')
    .action(async (path: string, options: InspectOptions) => {
      const { inspect } = await import('../files/inspect.ts');
      process.exitCode = await inspect(path, options);
    });
}

function registerRecover(program: Command): void {
  const command = program
    .command('recover')
    .summary(
      'create a new cluster after a majority of the nodes, or data that the log needs, was lost permanently',
    )
    .description(
      'Use this when a majority of the nodes is lost permanently, or when cordwood explain names it. Reads the remaining data directories, shows which has the ' +
        'most data and which commands are dropped, asks for confirmation, and writes the data directories of a new cluster that ' +
        'starts with that data. The old directories stay unchanged; nodes that return with one cannot join the new cluster.',
    )
    .argument('<dir...>', 'data directories of stopped nodes; give all that remain');
  newClusterOptions(command, 'old directories')
    .option('--dry-run', 'show what would be done, but change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option(
      '--machine <file>',
      'a module whose default export makes your own machine, to list the commands that are dropped',
    )
    .option('--force', 'proceed even if the directories are a majority, which could keep running as it is')
    .action(async (directories: string[], options: RecoverOptions) => {
      const { recover } = await import('../../lib/restore/recover/recover.ts');
      process.exitCode = await recover(directories, options);
    });
}

function sourceOptions(command: Command): Command {
  return command
    .option(
      '--history <name>',
      'which history of a continuous backup, if several clusters have written there',
    )
    .option('--backup-key-file <file>', 'the keys of an encrypted backup (env: CORDWOOD_BACKUP_KEY_FILE)');
}

/**
 * `source`: the data from which the new cluster is created. It must be the same on every host where a part of the
 * cluster is written.
 */
function newClusterOptions(command: Command, source: string): Command {
  return command
    .option('--cluster <list>', 'peer addresses host:port,… of the new nodes 1, 2, …')
    .option(
      '--voters <n>',
      'instead of --cluster, for an app with autopilot: its voters; --data is its dataDir',
      integer('--voters', 1, MAX_MEMBERS),
    )
    .option('--data <dir>', "where to write: node N's directory is DIR/N, or DIR itself with --id")
    .option('--id <n>', 'write only the directory of this node', integer('--id', 1, MAX_MEMBERS))
    .option(
      '--new-id <text>',
      'any text; required to create a second cluster from the same source at the same addresses',
    )
    .option('--paused', 'start with all queues paused, so that no job runs before cordwood resume')
    .option(
      '--reuse-ids',
      'count on from the old job ids, revisions and fencing tokens, although lost ones then repeat',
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
