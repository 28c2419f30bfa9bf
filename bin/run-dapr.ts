import { once } from 'node:events';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../lib/client/index.ts';
import { loadGrpc } from '../lib/server/dapr/grpc.ts';
import { type DaprServer, serveDapr } from '../lib/server/dapr/serve-dapr.ts';
import { CordwoodError } from '../protocol/errors.ts';
import { type ConnectOptions, connectOptions } from './cluster/connect-options.ts';
import type { ConnectionOptions } from './command-line/cluster-options.ts';
import { describeFailure } from './command-line/exit-codes.ts';
import { printError, printLine } from './terminal/print.ts';
import { StopSignals } from './terminal/stop-signals.ts';

/** Options of `cordwood dapr`. */
export interface DaprCommandOptions extends ConnectionOptions {
  readonly socket?: string;
  readonly socketMode: number;
}

const RETRY_MS = 500;
/** Calls end earlier only if Dapr gives them up. */
const TIMEOUT_MS = 30_000;

/** Serves Dapr until a signal arrives. */
export async function runDapr(options: DaprCommandOptions): Promise<void> {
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
