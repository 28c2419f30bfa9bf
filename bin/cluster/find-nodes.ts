import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';
import { type ClusterLabel, compareLabels } from '../../protocol/cluster-label.ts';
import { CordwoodError, type ErrorCode } from '../../protocol/errors.ts';
import type { ConnectionOptions } from '../../lib/command-line/cluster-options.ts';
import { isNamed } from '../../lib/command-line/addresses.ts';
import { askNode, HttpAsker, NO_NODE, type NodeAnswer } from './ask-node.ts';
import { meantCluster, objectionTo } from './meant-cluster.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';

/** The given nodes are asked, then those that they name, and then those that these name. */
const MAX_ROUNDS = 3;
/** How often `askAgain` tries an address. A load balancer may lead to another node each time. */
const MAX_TRIES = 8;
/** How long a node that hangs may delay a command that only checks its addresses. */
const CHECK_MS = 1000;

export interface FoundNode {
  /** Empty for a member whose client address is not known to any node that answers. */
  readonly address: string;
  /** For a node that does not answer, the id that the others report; null if none does. */
  readonly id: number | null;
  readonly status: NodeStatus | null;
  readonly problem: string;
  readonly refusal?: ErrorCode | undefined;
  /** Set if a node answers at the address, and its answer does not count. */
  readonly isForeign?: true;
  /** Set if this command cannot reach the node, although other nodes are connected to it. */
  readonly isSeenByPeers?: true;
}

/** A longer problem does not fit in a table. It contains advice for the user. */
const MAX_NOTE_LENGTH = 30;

/** Returns the problems that the user can solve, such as a missing token, each once. */
export function advice(found: readonly FoundNode[]): string[] {
  return [...new Set(found.map(({ problem }) => problem).filter(({ length }) => length > MAX_NOTE_LENGTH))];
}

/** Returns the error for a cluster in which no node has answered. */
export function noAnswer(found: readonly FoundNode[]): CordwoodError {
  const refused = found.find(({ refusal }) => refusal !== undefined);
  if (refused?.refusal !== undefined) return new CordwoodError(refused.refusal, refused.problem);
  const tried = found.filter(({ address }) => address !== '');
  const faults = tried.map(({ address, problem }) => `${address} (${problem})`);
  return new CordwoodError('CONNECTION_LOST', `no node answers: ${faults.join(', ')}`);
}

/** The nodes of a cluster, and the means to send them more requests. */
export interface FoundCluster {
  readonly found: readonly FoundNode[];
  readonly asker: HttpAsker;
}

/** Returns the nodes of the cluster at the addresses in `--addr` or at the default addresses. */
export async function findCluster(options: ConnectionOptions, timeoutMs: number): Promise<FoundCluster> {
  const connect = connectOptions(options);
  const asker = new HttpAsker(connect);
  const found = await findNodes(asker, connect.addresses, timeoutMs);
  return { asker, found: isNamed(options.addr) ? found : withoutGuesses(found) };
}

/**
 * Refuses addresses that lead to two serving clusters. A client takes the one that answers first, which may not be the one
 * that `status` has just shown.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export async function assertOneCluster(options: ConnectionOptions): Promise<void> {
  const connect = connectOptions(options);
  if (connect.addresses.length < 2) return;
  const asker = new HttpAsker(connect);
  const asked = await Promise.all(connect.addresses.map((address) => askStatus(asker, address, CHECK_MS)));
  const serving = asked.filter(({ status }) => status !== null && status.leader !== null);
  for (const one of serving) {
    const other = serving.find(({ status }) => compareLabels(one.status!, status!) === 'other');
    if (other === undefined) continue;
    throw new CordwoodError(
      'WRONG_CLUSTER',
      `${one.address} and ${other.address} belong to different clusters: list the nodes of only one cluster in --addr`,
    );
  }
}

/**
 * Drops default addresses without a node: a small cluster uses only some of the standard ports, and no node is missing
 * at the others.
 */
export function withoutGuesses(found: readonly FoundNode[]): FoundNode[] {
  const known = found.filter(({ id }) => id !== null);
  return known.length === 0 ? [...found] : known;
}

/** Returns the nodes at `addresses` and those that they name, in order of their ids. */
async function findNodes(
  asker: HttpAsker,
  addresses: readonly string[],
  timeoutMs: number,
): Promise<FoundNode[]> {
  const askAll = (some: readonly string[]): Promise<AskedNode[]> =>
    Promise.all(some.map((address) => askStatus(asker, address, timeoutMs)));
  const given = await askAll(addresses);
  const cluster = meantCluster(given.flatMap(({ status }) => status ?? []));
  const found: AskedNode[] = [];
  const add = (node: AskedNode): void => {
    const { address, status } = node;
    const problem = status && objectionTo(status, cluster!, addresses.includes(address));
    if (problem !== null)
      found.push({ address, id: null, status: null, problem: `at ${address}, ${problem}`, isForeign: true });
    else if (status === null || !found.some((other) => isSameNode(other.status, status))) found.push(node);
  };
  given.forEach(add);
  const asked = new Set(addresses);
  // A node that has just started, or takes no part, may know only some of the others. These know the rest.
  for (let round = 1; round < MAX_ROUNDS; round++) {
    const next = unaskedAddresses(found, asked);
    for (const address of next) asked.add(address);
    (await askAll(next)).forEach(add);
  }
  const peers = peersIn(found);
  const named = new Map(peers.map(({ id, clientAddress }) => [clientAddress, id]));
  const nodes = found.map(({ isTimeout, ...one }): FoundNode => {
    const id = one.status?.id ?? named.get(one.address) ?? null;
    // A frozen node keeps its connections for a while. It accepts the request, and does not answer.
    const isUnreached = one.status === null && one.refusal === undefined && isTimeout !== true;
    const isSeenByPeers = isUnreached && peers.some((peer) => peer.id === id && peer.connected);
    return { ...one, id, ...(isSeenByPeers && { isSeenByPeers }) };
  });
  for (const id of new Set(peers.map((peer) => peer.id))) {
    if (nodes.some((node) => node.id === id)) continue;
    // A node announces its client address in its handshake, so that of a node that was never met is not known. If it
    // is known, the node may have lost its directory, and its replacement runs in the same place.
    const isTaken = peers.some((peer) => peer.id === id && peer.clientAddress !== null);
    const problem = isTaken ? 'another node has its address' : 'its address is not known';
    nodes.push({ address: '', id, status: null, problem });
  }
  return nodes.sort((a, b) => (a.id ?? Infinity) - (b.id ?? Infinity) || 0);
}

function isSameNode(a: NodeStatus | null, b: NodeStatus): boolean {
  return a?.id === b.id && a.clientAddress === b.clientAddress;
}

/**
 * Sends a further request to a node that has answered. Only an answer of that node counts: its address may be that of a load
 * balancer, so the address that it announces is tried as well.
 */
export async function askAgain<T extends Partial<ClusterLabel> & { readonly id?: number }>(
  asker: HttpAsker,
  { address, status }: { readonly address: string; readonly status: NodeStatus },
  path: string,
  timeoutMs: number,
): Promise<NodeAnswer<T>> {
  // A node of 0.14.0 leaves some of these fields out.
  const isMeant = (
    { id = status.id, clusterId = status.clusterId, clusterIdentity }: T,
    isGiven: boolean,
  ): boolean => id === status.id && objectionTo({ clusterId, clusterIdentity }, status, isGiven) === null;
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const asked = await askNode<T>(asker, address, path, timeoutMs);
    if (asked.answer === null || isMeant(asked.answer, true)) return asked;
    if (tries > 0 || status.clientAddress === '' || status.clientAddress === address) continue;
    const direct = await askNode<T>(asker, status.clientAddress, path, timeoutMs);
    if (direct.answer !== null && isMeant(direct.answer, false)) return direct;
  }
  return {
    answer: null,
    isMisled: true,
    problem: `leads to other nodes than node ${status.id}: add each node's own address to --addr`,
  };
}

/** Returns what the nodes that have answered say about the others. */
function peersIn(found: readonly FoundNode[]): NodeStatus['peers'] {
  const peers = found.flatMap(({ status }) => status?.peers ?? []);
  // An embedded node without the option `clientAddress` announces an empty one.
  return peers.map((peer) => ({ ...peer, clientAddress: peer.clientAddress || null }));
}

/** Returns an address for each node that others name and that has not answered. */
function unaskedAddresses(found: readonly FoundNode[], asked: ReadonlySet<string>): string[] {
  const ids = new Set(found.flatMap(({ status }) => (status === null ? [] : [status.id])));
  const others = new Map<number, string>();
  for (const { id, clientAddress: address } of peersIn(found))
    if (address !== null && !asked.has(address) && !ids.has(id)) others.set(id, address);
  return [...new Set(others.values())];
}

type AskedNode = FoundNode & Pick<NodeAnswer<unknown>, 'isTimeout'>;

async function askStatus(asker: HttpAsker, address: string, timeoutMs: number): Promise<AskedNode> {
  const {
    answer,
    problem,
    refusal,
    isTimeout = false,
  } = await askNode<NodeStatus>(asker, address, '/v1/status', timeoutMs);
  // Some other servers answer every path with JSON.
  const isNoNode = problem === '' && typeof answer?.id !== 'number';
  return {
    address,
    id: null,
    isTimeout,
    ...(isNoNode ? { status: null, problem: NO_NODE } : { status: answer, problem, refusal }),
  };
}
