import { type Command, Option } from 'commander';
import { DEFAULT_LOCAL_DATA, MAX_LOCAL_NODES } from '../cluster/addresses.ts';
import { LOG_LEVELS } from '../node/start-options.ts';
import { integer } from '../command-line/numbers.ts';
import type { UpOptions } from '../local/run-local.ts';

/** The commands for a cluster that is running. */
const CONTROLS = [
  ['stop', 'shut a node down cleanly', 'Shuts a node down cleanly.'],
  ['start', 'start a stopped node', 'Starts a stopped node.'],
  ['restart', 'stop a node and start it again', 'Stops a node and starts it again.'],
  ['status', 'show the state of each node', 'Shows the state of each node.'],
  ['down', 'stop the whole cluster', 'Stops all nodes and the `cordwood local up` that runs them.'],
] as const;

const dataOption = (): Option =>
  new Option('--data <dir>', 'directory that holds the data of all nodes').default(DEFAULT_LOCAL_DATA);

export function register(program: Command): void {
  const local = program
    .command('local')
    .summary('run a whole cluster on this machine')
    .description('Runs a whole cluster on this machine, to try Cordwood out or to develop with it.');
  local
    .command('up')
    .summary('run a cluster in the foreground')
    .description('Runs a cluster in the foreground, with one process per node. Ctrl-C stops it.')
    .option(
      '--nodes <n>',
      'number of nodes (default: 5, or the number of nodes in --data)',
      integer('--nodes', 1, MAX_LOCAL_NODES),
    )
    .addOption(dataOption())
    .option(
      '--base-port <port>',
      'client port of node 1; each further node uses the port 10 above (default: 12380, 22380, … 52380)',
      integer('--base-port', 2, 65_535),
    )
    .addOption(
      new Option('--log-level <level>', 'lowest level to log, to DIR/1.log, DIR/2.log, …')
        .choices(LOG_LEVELS)
        .default('info'),
    )
    .action(async (options: UpOptions) => {
      const { runLocal } = await import('../local/run-local.ts');
      process.exitCode = await runLocal(options);
    });
  for (const [name, summary, description] of CONTROLS) {
    const command = local.command(name).summary(summary).description(description);
    if (name !== 'status' && name !== 'down')
      command.argument('<id>', 'number of the node', integer('the node', 1, MAX_LOCAL_NODES));
    command
      .addOption(dataOption())
      .option('--json', 'print the reply as JSON')
      .action(async () => {
        const { data, json = false } = command.opts<{ data: string; json?: boolean }>();
        const [id] = command.processedArgs as number[];
        const { controlLocal } = await import('../local/run-local.ts');
        process.exitCode = await controlLocal(data, { command: name, id }, json);
      });
  }
}
