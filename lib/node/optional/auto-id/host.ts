import { randomUUID } from 'node:crypto';
import { parseAddress } from '../../../../protocol/address.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import { fillDirectory, identityIn } from '../../../log/directory/data-directory.ts';
import { peerPortCheck } from '../../../transport/open-port.ts';
import { createTcpTransport } from '../../../transport/tcp-transport.ts';
import type { PeerNames } from '../../../transport/transport.ts';
import { type Logger, silent } from '../../../util/logger.ts';
import { type Runtime, systemRuntime } from '../../../util/runtime.ts';
import { listenEverywhere } from '../../0-base/options/listen-place.ts';
import type { NodeOptions } from '../../0-base/options/node-options.ts';
import { type Introduce, introducer } from '../../0-base/peers/introduce.ts';
import { openPeerTls } from '../../start/open-peer-tls.ts';
import { type OwnHost, ownHost } from './own-address.ts';

/** What a node needs from the system before it has an id. The simulator has an implementation of its own. */
export interface Host {
  readonly runtime: Runtime;
  readonly own: OwnHost;
  readonly identityIn: typeof identityIn;
  readonly fillDirectory: typeof fillDirectory;
  newIncarnation(): string;
  openNetwork(options: NetworkOptions): Promise<PeerNetwork>;
}

export interface NetworkOptions extends Pick<NodeOptions, 'tls'> {
  readonly peerAddress: string;
  /** Absent: the addresses are real ones. */
  readonly names?: PeerNames | undefined;
}

export interface ListenOptions extends Pick<NodeOptions, 'cluster' | 'peerListen' | 'trustedNetwork'> {
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** The network of the peers, for a process that only asks for introductions and answers such requests. */
export interface PeerNetwork {
  readonly introduce: Introduce;
  /** @throws CordwoodError `ADDRESS_IN_USE`, `ABORTED` */
  listen(
    options: ListenOptions,
    answer: (request?: IntroduceRequest) => Introduction,
  ): Promise<{ close(): Promise<void> }>;
  close(): void;
}

export const systemHost: Host = {
  runtime: systemRuntime,
  own: ownHost,
  identityIn,
  fillDirectory,
  newIncarnation: randomUUID,
  openNetwork,
};

async function openNetwork({ names, peerAddress, tls }: NetworkOptions): Promise<PeerNetwork> {
  const secure = tls && (await openPeerTls(tls, { id: 0, logger: silent, peerAddress }));
  return {
    introduce: introducer(names, secure?.tls),
    async listen({ cluster, logger, peerListen, signal, trustedNetwork }, answer) {
      const { clusterId, incarnation } = answer();
      const listen =
        peerListen === undefined
          ? ((await listenEverywhere(peerAddress, cluster)) ?? parseAddress(peerAddress))
          : parseAddress(peerListen);
      return createTcpTransport({
        identity: { clusterId, nodeId: 0, incarnation, clientAddress: '', peerAddress },
        listen,
        names,
        listenWait: { forAddress: true, logger, signal, check: peerPortCheck({ tls, trustedNetwork }) },
        events: { onFrame: ignore, onUp: ignore, onDown: ignore, onRefused: ignore, onRejected: ignore },
        policy: { judge: () => null, configIndex: 0, timeMs: 0, introduction: answer },
        tls: secure?.tls,
      });
    },
    close: () => secure?.close(),
  };
}

function ignore(): void {
  // A node without an id takes part in nothing.
}
