import { randomUUID } from 'node:crypto';
import { isSameAddress, normalAddress, parseAddress } from '../../../protocol/address.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../protocol/peer/introduction.ts';
import type { NodeId } from '../../core/types.ts';
import { fillDirectory, identityIn, type Newcomer } from '../../log/directory/data-directory.ts';
import { askByName } from '../../transport/ask-introduction.ts';
import { createTcpTransport } from '../../transport/tcp-transport.ts';
import type { PeerTls } from '../../transport/tls/peer-tls.ts';
import type { PeerNames, Transport } from '../../transport/transport.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { clusterIdOf } from '../peers/cluster-list.ts';
import { listenEverywhere } from '../options/listen-place.ts';
import { openPeerTls } from '../peers/tls/open-peer-tls.ts';
import type { Logger } from '../../util/logger.ts';
import type { NodeOptions } from '../options/node-options.ts';
import { nobody } from '../options/options.ts';
import { NumberClaim } from './claim-number.ts';
import { findPlace, type Answer, placeOf } from './find-place.ts';
import { findOwnAddress, ownMachine } from './own-address.ts';

export interface NumberOptions extends Pick<
  NodeOptions,
  'cluster' | 'clusterName' | 'dataDir' | 'join' | 'peerAddress' | 'peerListen' | 'tls'
> {
  /** Name of the state machine. */
  readonly machine: string;
  /** Absent: the addresses are real ones. */
  readonly names?: PeerNames | undefined;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** The options of a node that found its own number. */
export type OwnNumber = Pick<NodeOptions, 'id' | 'join' | 'peerAddress'>;

const ASK_TIMEOUT_MS = 2_000;
const PAUSE_MS = 250;
/**
 * After this long without an answer, the node must assume that it has lost its data, although it may never have taken
 * part.
 */
const PATIENCE_MS = 10_000;

/**
 * Returns the number of the node whose data is in `dataDir`. If the directory is empty, it finds out whether the node
 * begins a new cluster with the others in `cluster`, or asks a running one for a number that was never used.
 *
 * @throws CordwoodError `ABORTED`, `BAD_OPTION`, `WRONG_CLUSTER`, `DIRECTORY_LOCKED` …
 */
export async function chooseNumber(options: NumberOptions): Promise<OwnNumber> {
  const identity = identityIn(options.dataDir);
  if (identity !== null && identity.joined !== true) return { id: identity.nodeId };
  const cluster = options.cluster.map((address) => normalAddress(address));
  const peerAddress = options.peerAddress ?? (await waitForAddress(cluster, options));
  if (identity !== null) return { id: identity.nodeId, join: true, peerAddress };
  if (cluster.length === 1 && placeOf(peerAddress, cluster) === 1 && options.join !== true) return { id: 1 };
  let own: OwnNumber | null = null;
  await fillDirectory(options.dataDir, options.machine, async () => {
    const search = await Search.begin(options, cluster, peerAddress);
    try {
      const found = await search.run();
      own = typeof found === 'number' ? { id: found } : { id: found.nodeId, join: true, peerAddress };
      return typeof found === 'number' ? null : found;
    } finally {
      await search.end();
    }
  });
  return own!;
}

async function waitForAddress(cluster: readonly string[], options: NumberOptions): Promise<string> {
  const [address] = await waitForOwn(async () => {
    const own = await findOwnAddress(cluster, ownMachine);
    if (own.address !== null) return [own.address];
    if (!own.isOpen) throw new CordwoodError('BAD_OPTION', own.why);
    return own.why;
  }, options);
  return address!;
}

/** Calls `find` until it resolves to addresses of this machine, instead of to the reason why it knows none. */
export async function waitForOwn(
  find: () => Promise<readonly string[] | string>,
  { logger, signal }: Pick<NumberOptions, 'logger' | 'signal'>,
): Promise<readonly string[]> {
  const say = sayOnce(logger, 'warn');
  for (;;) {
    const own = await find();
    if (typeof own !== 'string') return own;
    say(`waiting for the address of this machine: ${own}`);
    await pause(signal);
  }
}

/** The search of a node without data for its number. Meanwhile, it answers other nodes that do the same. */
class Search {
  readonly #options: NumberOptions;
  readonly #cluster: readonly string[];
  readonly #own: Introduction;
  readonly #place: NodeId;
  readonly #tls: PeerTls | undefined;
  readonly #close: () => Promise<void>;

  static async begin(
    options: NumberOptions,
    cluster: readonly string[],
    peerAddress: string,
  ): Promise<Search> {
    const place = options.join === true ? 0 : placeOf(peerAddress, cluster);
    const members = cluster.map((address, i) => ({ id: i + 1, peerAddress: address }));
    const own: Introduction = {
      clusterId: clusterIdOf({ clusterName: options.clusterName ?? '', members }),
      nodeId: 0,
      incarnation: randomUUID(),
      peerAddress,
      clientAddress: '',
      empty: true,
      config: nobody,
      configIndex: 0,
    };
    const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
    const secure =
      options.tls === undefined ? undefined : await openPeerTls(options.tls, { id: 0, logger, peerAddress });
    try {
      const transport = await answerOthers(own, options, cluster, secure?.tls);
      return new Search(options, cluster, own, place, secure?.tls, async () => {
        await transport.close();
        secure?.close();
      });
    } catch (error) {
      secure?.close();
      throw error;
    }
  }

  private constructor(
    options: NumberOptions,
    cluster: readonly string[],
    own: Introduction,
    place: NodeId,
    tls: PeerTls | undefined,
    close: () => Promise<void>,
  ) {
    this.#options = options;
    this.#cluster = cluster;
    this.#own = own;
    this.#place = place;
    this.#tls = tls;
    this.#close = close;
  }

  end(): Promise<void> {
    return this.#close();
  }

  /** Resolves to the node's place in a new cluster, or to its number and members in a running one. */
  async run(): Promise<NodeId | Newcomer> {
    const { logger, signal } = this.#options;
    const { incarnation, peerAddress, clusterId } = this.#own;
    const claim = new NumberClaim({ incarnation, peerAddress }, (address, request) =>
      this.#ask(address, request),
    );
    const say = sayOnce(logger);
    const others = this.#cluster.filter((address) => !isSameAddress(address, peerAddress));
    let runningSinceMs = Infinity;
    for (;;) {
      const answers = await Promise.all(others.map((address) => this.#answerOf(address)));
      const isLate = systemRuntime.now() - runningSinceMs > PATIENCE_MS;
      const next = findPlace({ place: this.#place, clusterId }, answers, isLate);
      if (answers.some(({ said }) => typeof said !== 'string' && said.config.voters.length > 0))
        runningSinceMs = Math.min(runningSinceMs, systemRuntime.now());
      if (next.kind === 'founder') return next.id;
      if (next.kind === 'wait') say(`this node has no data, and waits to learn its number: ${next.why}`);
      else {
        const { id, ...rest } = await claim.attempt(next.members);
        if (id !== null) {
          logger.info(
            { id },
            `the cluster runs without the data of this node, which is node ${id} from now on`,
          );
          const [{ clusterId: joined, config }] = next.members as [Introduction];
          return { nodeId: id, clusterId: joined, members: config.members, incarnation };
        }
        say(`this node has no data, and waits for a number: ${(rest as { why: string }).why}`);
      }
      await pause(signal);
    }
  }

  async #answerOf(address: string): Promise<Answer> {
    try {
      return { address, said: await this.#ask(address, this.#place === 0 ? {} : { about: this.#place }) };
    } catch (error) {
      if (!CordwoodError.is(error) || error.code === 'ABORTED') throw error;
      return { address, said: error.message };
    }
  }

  #ask(address: string, request: IntroduceRequest): Promise<Introduction> {
    const { names, signal } = this.#options;
    return askByName(names, address, { timeoutMs: ASK_TIMEOUT_MS, signal, tls: this.#tls, request });
  }
}

/** Listens on the peer port, and answers that this node has no data. */
async function answerOthers(
  own: Introduction,
  { logger, names, peerListen, signal }: NumberOptions,
  cluster: readonly string[],
  tls: PeerTls | undefined,
): Promise<Transport> {
  const { clusterId, incarnation, peerAddress } = own;
  const listen =
    peerListen === undefined
      ? ((await listenEverywhere(peerAddress, cluster)) ?? parseAddress(peerAddress))
      : parseAddress(peerListen);
  return createTcpTransport({
    identity: { clusterId, nodeId: 0, incarnation, clientAddress: '', peerAddress },
    listen,
    names,
    listenWait: { forAddress: true, logger, signal },
    events: { onFrame: ignore, onUp: ignore, onDown: ignore, onRefused: ignore, onRejected: ignore },
    policy: { judge: () => null, configIndex: 0, timeMs: 0, introduction: () => own },
    tls,
  });
}

/** Returns a function that logs a text, unless it was also the last one. */
function sayOnce(logger: Logger, level: keyof Logger = 'info'): (text: string) => void {
  let said = '';
  return (text) => {
    if (text !== said) logger[level]({}, text);
    said = text;
  };
}

/** Waits for a moment that differs between nodes, so that two do not keep asking at the same time. */
function pause(signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      cancel();
      reject(new CordwoodError('ABORTED', 'the start was given up', { cause: signal.reason }));
    };
    const cancel = systemRuntime.timer(PAUSE_MS * (1 + Math.random()), () => {
      signal.removeEventListener('abort', onAbort);
      resolve();
    });
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
  });
}

function ignore(): void {
  // A node without a number takes part in nothing.
}
