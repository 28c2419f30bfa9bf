import type { Command } from 'commander';
import { startThreads } from '../../lib/log/thread/worker-thread.ts';
import { showVariables } from '../node/environment.ts';
import { dataDirOf, type StartOptions, startOptions } from '../node/start-options.ts';
import { fitV8ToLimit } from '../node/tune-v8.ts';

export function register(program: Command): void {
  const command = program
    .command('start')
    .summary('run a node (the word start may be omitted: cordwood --id 1 …)')
    .description(
      'Runs one node in the foreground until it receives SIGINT or SIGTERM, or until its terminal ' +
        'closes. A second signal ends it at once. To keep it running without a terminal, use a service ' +
        'manager or setsid.\n\nAn option that is not given is taken from its environment variable. In ' +
        'environment variables, switches are true or false, and lists are comma-separated.',
    )
    .action(async (options: StartOptions) => {
      startThreads(dataDirOf(options));
      fitV8ToLimit(options.maxMemoryMb);
      // The node's modules are loaded while its threads start.
      const { runNode } = await import('../node/run-node.ts');
      process.exitCode = await runNode(options);
      // A log that is not being read must not keep the process alive.
      if (process.stderr.writableLength > 0) process.exit();
    });
  for (const option of startOptions()) command.addOption(option);
  showVariables(command);
}
