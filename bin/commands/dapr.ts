import { once } from 'node:events';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { Client } from '../../lib/client.ts';
import { loadGrpc } from '../../lib/extensions/dapr/grpc.ts';
import { type DaprServer, serveDapr } from '../../lib/extensions/dapr/serve-dapr.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { type ConnectOptions, connectOptions } from '../../lib/command-line/connect-options.ts';
import {
  connectionOptions,
  namespaceOption,
  type ConnectionOptions,
} from '../../lib/command-line/cluster-options.ts';
import { describeFailure, UsageError } from '../../lib/command-line/exit-codes.ts';
import { printError, printLine } from '../../lib/command-line/print.ts';
import { StopSignals } from '../../lib/command-line/stop-signals.ts';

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
      'socket to listen on; the file name without its extension is the Dapr component type (default: ' +
        'cordwood.sock in $DAPR_COMPONENTS_SOCKETS_FOLDER, or in /tmp/dapr-components-sockets)',
    )
    .addOption(
      new Option(
        '--socket-mode <octal>',
        'file mode of the socket; any user with write permission can connect',
      )
        .argParser(modeOf)
        .default(0o660, '660'),
    );
  connectionOptions(namespaceOption(dapr)).action(runDapr);
}

function modeOf(text: string): number {
  if (/^[0-7]{3,4}$/.test(text)) return parseInt(text, 8);
  throw new UsageError(`--socket-mode must be octal, such as 660, not "${text}"`);
}

interface DaprCommandOptions extends ConnectionOptions {
  readonly socket?: string;
  readonly socketMode: number;
}

const RETRY_MS = 500;
/** Calls end earlier only if Dapr gives them up. */
const TIMEOUT_MS = 30_000;

/** Serves Dapr until a signal arrives. */
async function runDapr(options: DaprCommandOptions): Promise<void> {
  const addresses = connectOptions(options);
  const grpc = await loadGrpc();
  const stopping = new AbortController();
  const stopped = once(stopping.signal, 'abort');
  new StopSignals({ onStop: () => stopping.abort() }).listen();
  const connecting = connect(addresses, stopping.signal);
  const socket = path.resolve(options.socket ?? defaultSocket());
  let server: DaprServer | undefined;
  try {
    server = await serveDapr({ grpc, client: connecting, socket, mode: options.socketMode, log: printError });
    const component = path.parse(socket).name;
    printLine(`Dapr finds state.${component} and pubsub.${component} at ${socket}`);
    // The process keeps running while the cluster cannot be reached, but not if the cluster refuses it.
    await Promise.race([stopped, connecting.then(() => stopped)]);
  } catch (error) {
    if (!stopping.signal.aborted) throw error;
  } finally {
    stopping.abort();
    await server?.close();
    await connecting.then(
      (client) => client.close(),
      () => undefined,
    );
  }
}

/**
 * Returns the path at which the sidecar looks for the socket. On Kubernetes, Dapr sets the second variable for
 * components. Its default is in `/tmp` even where the temporary folder is another one, as on macOS.
 */
export function defaultSocket(env: NodeJS.ProcessEnv = process.env): string {
  const { DAPR_COMPONENTS_SOCKETS_FOLDER: folder, DAPR_COMPONENT_SOCKETS_FOLDER: ofInjector } = env;
  return path.join(folder || ofInjector || '/tmp/dapr-components-sockets', 'cordwood.sock');
}

/** Connects to the cluster, which may start later than this process. */
async function connect(options: ConnectOptions, signal: AbortSignal): Promise<Client> {
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await Client.connect({ ...options, timeoutMs: TIMEOUT_MS, signal });
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'CONNECTION_LOST') throw error;
      if (isFirst) printError(`${describeFailure(error).line.replace('cordwood: ', '')}; trying again`);
      await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
    }
  }
}
