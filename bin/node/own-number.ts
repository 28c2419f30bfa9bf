import type { StateMachine } from '../../lib/machine/state-machine.ts';
import { chooseNumber, type NumberOptions } from '../../lib/node/auto-id/choose-number.ts';
import { takeOver } from '../../lib/node/start/take-over.ts';
import { nodeSettings } from './node-settings.ts';
import type { NumberedOptions, StartOptions } from './start-options.ts';

interface Surroundings extends Pick<NumberOptions, 'logger' | 'signal'> {
  readonly machine: StateMachine;
}

/**
 * Returns the options of `--id auto` with the node's own number. If the node's directory is empty, it first waits for
 * the answers of the other nodes.
 */
export async function withOwnNumber(
  options: StartOptions,
  { machine, logger, signal }: Surroundings,
): Promise<NumberedOptions> {
  // It is treated as a joining node, because its address may not be in the list. The client port does not matter here.
  const { cluster, clusterName, dataDir, peerAddress, peerListen, tls } = nodeSettings({
    ...options,
    id: 1,
    join: true,
    port: 1,
  });
  const { join } = options;
  const search = {
    cluster,
    clusterName,
    dataDir,
    join,
    peerAddress,
    peerListen,
    tls,
    machine: machine.name,
    logger,
    signal,
  };
  // A directory without a number has no node that could lead.
  const takeover = {
    takeoverMs: options.takeoverMs ?? 0,
    logger,
    signal,
    tellPredecessor: () => Promise.resolve(),
  };
  const own = await takeOver(takeover, () => chooseNumber(search));
  return { ...options, join: undefined, peerAddress: undefined, ...own };
}
