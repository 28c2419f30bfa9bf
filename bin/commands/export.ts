import type { Command } from 'commander';
import { clusterOptions } from '../../lib/command-line/cluster-options.ts';
import type { ImportOptions } from '../../lib/restore/export/import-file.ts';
import type { ExportOptions } from '../files/export.ts';
import { MACHINE_HELP, once, sourceOptions } from './files.ts';

/** Adds `export` and `import`. */
export function register(program: Command): void {
  const exporting = program
    .command('export')
    .summary('write stacks, maps, counters and queues as JSON lines')
    .description(
      'Writes stacks, maps, counters and queues as JSON lines, from one moment of a running cluster or from a backup. ' +
        'Changes nothing, and names on stderr what it leaves out. On a running cluster, it needs the backup permission, ' +
        "and downloads a backup even for a single name. It needs up to twice the backup's size in TMPDIR.",
    )
    .argument('[file]', 'file to write, or - for stdout', '-')
    .option('--force', 'replace an existing file');
  choiceOptions(exporting)
    .option(
      '--from <backup>',
      'read a file written by cordwood backup, or the URL or directory given to --backup-to',
    )
    .option(
      '--to <time>',
      'point in a continuous backup: a time with its time zone, "10m ago", or a log index',
    )
    .option(
      '--accept-gaps',
      'start from the newest base snapshot even if it lacks data that an older one has',
    )
    .option('--machine <file>', MACHINE_HELP);
  clusterOptions(sourceOptions(exporting), 30_000).action(async (file: string, options: ExportOptions) => {
    const { exportTo } = await import('../files/export.ts');
    await exportTo(file, options);
  });

  const importing = program
    .command('import')
    .summary('create stacks, maps, counters and queues from JSON lines')
    .description(
      'Checks a file of JSON lines, and then creates its stacks, maps, counters and queues. Queues are created paused. ' +
        'To complete an interrupted import, repeat the command. Exit status 1, with nothing imported, if a name already exists. ' +
        "The command needs the file's size in TMPDIR, and the read and write permissions on the counters whose names begin " +
        'with cordwood:restore:import:. To abandon an import, delete those counters and the imported names.',
    )
    .argument('<file>', 'file to read, or - for stdin');
  choiceOptions(importing).option(
    '--as <name>',
    'import one stack, map, counter or queue under this name; with only --namespace, rename the namespace',
    once('--as'),
  );
  clusterOptions(importing, 30_000).action(async (file: string, options: ImportOptions) => {
    const { importFile } = await import('../../lib/restore/export/import-file.ts');
    await importFile(file, options);
  });
}

function choiceOptions(command: Command): Command {
  command.option(
    '--namespace <name>',
    `${command.name()} only this namespace ($CORDWOOD_NAMESPACE)`,
    once('--namespace'),
  );
  for (const kind of ['stack', 'map', 'counter', 'queue'])
    command.option(
      `--${kind} <name>`,
      `${command.name()} only this ${kind}; can be repeated`,
      (name: string, before: string[] | undefined) => [...(before ?? []), name],
    );
  return command;
}
