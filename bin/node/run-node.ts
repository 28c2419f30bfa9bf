import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isLoopback } from '../../protocol/address.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { checkWorkingDirectory, useInstead } from '../../lib/log/working-directory.ts';
import { inheritedOwnerOf } from '../../lib/log/disk/ownership.ts';
import { RaftNode } from '../../lib/built-in/node.ts';
import { isDirectoryRefusal } from '../../lib/node/8-api/status/cluster-list.ts';
import { dedicateProcess, processMemory } from '../../lib/node/0-base/process-memory/process-memory.ts';
import { throwIfAborted } from '../../lib/util/runtime.ts';
import { shellCommand } from '../../lib/util/text.ts';
import type { Server, ServerOptions } from '../../lib/server.ts';
import { dataDirOf, AUTO, type NumberedOptions, type StartOptions } from './start-options.ts';
import { ExitCode, describeFailure } from '../../lib/command-line/exit-codes.ts';
import { tuneV8 } from './tune-v8.ts';
import { createLog, type NodeLog } from './node-log.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { nodeSettings, serverSettings, withOwnNumber } from './node-settings.ts';
import { RecoveryBar } from './recovery-bar.ts';
import { StopSignals } from '../../lib/command-line/stop-signals.ts';
import { Supervisor } from './supervisor.ts';

/** With less, what a warm-up leaves to the garbage collector would take the room of a node's data. */
const WARM_UP_MIB = 512;

/** Placeholders for options that a node learns only later. */
const BEFORE_ITS_NUMBER = { id: 1, join: false, peerAddress: undefined };

/** Runs a node until a signal, its supervisor or a fault ends it. Resolves to the exit status. */
export async function runNode(given: StartOptions): Promise<number> {
  // The options are checked before anything begins.
  let options = given.id === AUTO ? { ...given, ...BEFORE_ITS_NUMBER } : (given as NumberedOptions);
  let settings = nodeSettings(options);
  const port = serverSettings(options);
  const log = createLog(options);
  const { logger, drained } = log;
  const dataDir = dataDirOf(given);
  const supervisor = new Supervisor();
  const stop = stopRequest(supervisor, log);
  const joining = new AbortController();
  const machine = builtInMachine();
  const bar = new RecoveryBar(logger);
  let node: RaftNode | undefined;
  let server: Server | undefined;
  try {
    // A node may wait for a long time: for its address, or for the cluster that it joins.
    void stop.then(() => joining.abort());
    await checkClientPort(port);
    // The node would also refuse to start, but the next line already needs the directory.
    checkWorkingDirectory();
    useInstead(path.resolve(dataDir));
    if (given.id === AUTO) {
      options = await withOwnNumber({ ...given, data: dataDir }, { machine, logger, signal: joining.signal });
      settings = nodeSettings(options);
    }
    dedicateProcess();
    const limitMib = (settings.maxMemoryBytes ?? processMemory().limitBytes()) / 2 ** 20;
    if (options.warmUp === true) await tryWarmUp(log, limitMib, joining.signal);
    const opening = RaftNode.start({
      ...settings,
      machine,
      logger,
      waitForAddress: true,
      checksList: true,
      joinSignal: joining.signal,
      onProgress: (progress) => bar.update(progress),
    });
    opening.catch(() => undefined);
    // This module is loaded while the node's threads read the directory.
    const { startOwnServer } = await import('../../lib/built-in/server.ts');
    const opened = await opening;
    bar.end();
    node = opened;
    const owner = inheritedOwnerOf(path.join(dataDir, 'LOCK'));
    if (owner !== null)
      logger.info(
        { data: dataDir },
        `this node runs as root, and gives the files in its data directory to user ${owner}, who owns that directory`,
      );
    const failure = new Promise<Error>((resolve) => opened.onFailure((error) => resolve(error)));
    const listen = {
      ...port.listen,
      takeoverMs: settings.takeoverMs,
      waitForAddress: true,
      signal: joining.signal,
    };
    const localClientAddresses = supervisor.clientAddresses;
    server = await startOwnServer({ ...port, node, listen, logger, localClientAddresses });
    // `local up` relies on this message, so it must not be sent by a node that has already failed.
    if (node.failure !== null) throw node.failure;
    tuneV8(limitMib);
    logger.info({ id: options.id, address: server.address, data: dataDir }, 'node is up');
    supervisor.attach(node);
    const cause = await Promise.race([stop, failure]);
    if (cause instanceof Error) throw cause;
    logger.info({ id: options.id, reason: cause.reason }, 'stopping');
    // Leadership is transferred while clients are still connected, so that they learn where to go.
    if (cause.transfer) await node.resign();
    await server.close();
    // The last answers to clients may have taken so long that leadership has come back to this node.
    await node.close({ transfer: cause.transfer });
    if (opened.failure !== null) throw opened.failure;
    logger.info({ id: options.id }, 'stopped');
    return ExitCode.ok;
  } catch (error) {
    const isAborted = CordwoodError.is(error) && error.code === 'ABORTED';
    if (server === undefined && joining.signal.aborted && isAborted) {
      await node?.close();
      return ExitCode.ok;
    }
    const { line, exitCode } = describeFailure(advised(error, options, dataDir));
    bar.end();
    supervisor.failed(line);
    // The message comes after the log lines that led to it.
    await drained();
    process.stderr.write(`${line}\n`);
    // The node may no longer be able to close cleanly, but its open resources must not keep the process alive.
    await Promise.race([closeAfterFault(server, node), delay(2_000, null, { ref: false })]);
    // A service manager must not restart a node whose --id, --cluster or --cluster-name does not match its own directory.
    const isMisnamed =
      node === undefined &&
      CordwoodError.is(error) &&
      (error.code === 'WRONG_NODE' || isDirectoryRefusal(error));
    return isMisnamed || exitCode === ExitCode.usage ? ExitCode.usage : ExitCode.failed;
  } finally {
    supervisor.detach();
    await drained();
  }
}

/** A node that cannot warm up starts cold. */
async function tryWarmUp({ logger }: NodeLog, limitMib: number, signal: AbortSignal): Promise<void> {
  if (limitMib < WARM_UP_MIB) {
    logger.warn(`--warm-up needs a memory limit of at least ${WARM_UP_MIB} MiB: starting without it`);
    return;
  }
  const sinceMs = performance.now();
  logger.info('warming up, for at most about 10 s');
  try {
    const { warmUp } = await import('../../lib/built-in/warm-up/warm-up.ts');
    const commands = await warmUp(signal);
    const ms = Math.round(performance.now() - sinceMs);
    logger.info({ commands, ms }, signal.aborted ? 'stopping during the warm-up' : 'warmed up');
  } catch (err) {
    if (!signal.aborted) logger.warn({ err }, 'the warm-up failed: starting without it');
  }
  throwIfAborted(signal);
}

/** A node that cannot serve clients must not take part in the cluster first. */
async function checkClientPort(options: Omit<ServerOptions, 'node'>): Promise<void> {
  const { host = '127.0.0.1', port } = options.listen;
  if (options.auth === undefined && isLoopback(host)) return;
  const [{ Access }, { clientPortCheck }] = await Promise.all([
    import('../../lib/server/access/access.ts'),
    import('../../lib/server/access/client-port-check.ts'),
  ]);
  const access = await Access.open(options.auth);
  await access.close();
  clientPortCheck(options, access.identities)?.({ host, port });
}

/**
 * Adds advice to an error. A failed first start has bound the directory to its `--cluster`, and the
 * next one uses a corrected list.
 */
function advised(error: unknown, { join }: StartOptions, dataDir: string): unknown {
  if (CordwoodError.is(error) && error.code === 'DISK_FULL' && error.cause !== undefined)
    return new CordwoodError(error.code, `${error.message}. Free up space, and start the node again`, {
      cause: error,
    });
  if (join === true || !CordwoodError.is(error) || !isDirectoryRefusal(error)) return error;
  const look = shellCommand('cordwood', 'inspect', dataDir);
  const message = `${error.message}. If the directory contains no data yet (${look}), remove the directory`;
  return new CordwoodError(error.code, message, { cause: error });
}

interface Stop {
  readonly reason: string;
  readonly transfer: boolean;
}

/** Resolves with the first request to stop; a second one ends the process at once. */
function stopRequest(supervisor: Supervisor, { logger, flush }: NodeLog): Promise<Stop> {
  return new Promise((resolve) => {
    const signals = new StopSignals({
      onStop: (reason) => resolve({ reason, transfer: true }),
      onForce: (exitStatus) => {
        flush();
        process.exit(exitStatus);
      },
      onReload: () =>
        logger.info(
          'SIGHUP has no effect: certificates and the --auth file are reloaded automatically when they change',
        ),
    });
    signals.listen();
    supervisor.onStop((reason, transfer) => {
      signals.stopping();
      resolve({ reason, transfer });
    });
  });
}

async function closeAfterFault(server: Server | undefined, node: RaftNode | undefined): Promise<void> {
  try {
    await server?.close();
    await node?.close({ transfer: false });
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
  }
}
