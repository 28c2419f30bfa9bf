import { type Command, Option } from 'commander';
import type { DaprCommandOptions } from '../run-dapr.ts';
import { connectionOptions } from '../command-line/cluster-options.ts';
import { UsageError } from '../command-line/exit-codes.ts';

export function register(program: Command): void {
  const dapr = program
    .command('dapr')
    .summary('serve a state store and pub/sub to Dapr sidecars')
    .description(
      'Runs beside an app, and serves Dapr a state store and pub/sub on a Unix socket until it receives SIGINT or ' +
        'SIGTERM. Start it before the sidecar, which looks for components only once. It needs the packages ' +
        '@grpc/grpc-js, @grpc/proto-loader and @grpc/reflection.',
    )
    .option(
      '--socket <file>',
      'socket to listen on; its name, without the extension, is the type of the component (default: cordwood.sock in $DAPR_COMPONENTS_SOCKETS_FOLDER, or in /tmp/dapr-components-sockets)',
    )
    .addOption(
      new Option('--socket-mode <octal>', 'file mode of the socket: whoever may write to it can connect')
        .argParser(modeOf)
        .default(0o660, '660'),
    );
  connectionOptions(dapr).action(async (options: DaprCommandOptions) => {
    const { runDapr } = await import('../run-dapr.ts');
    await runDapr(options);
  });
}

function modeOf(text: string): number {
  if (/^[0-7]{3,4}$/.test(text)) return parseInt(text, 8);
  throw new UsageError(`--socket-mode must be octal, such as 660, not "${text}"`);
}
