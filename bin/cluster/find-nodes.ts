import type { NodeStatus } from '../../lib/node/status/status.ts';
import { CordwoodError, type ErrorCode } from '../../protocol/errors.ts';
import type { ConnectionOptions } from '../../lib/command-line/cluster-options.ts';
import { isNamed } from '../../lib/command-line/addresses.ts';
import { askNode, HttpAsker, NO_NODE } from './ask-node.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';

/** The given nodes are asked, then those that they name, and then those that these name. */
const MAX_ROUNDS = 3;

export interface FoundNode {
  /** Empty for a member whose client address is not known to any node that answers. */
  readonly address: string;
  /** For a node that does not answer, the id that the others report; null if none does. */
  readonly id: number | null;
  readonly status: NodeStatus | null;
  readonly problem: string;
  readonly refusal?: ErrorCode | undefined;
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
  const found: FoundNode[] = [];
  const asked = new Set<string>();
  // A node that has just started, or takes no part, may know only some of the others. These know the rest.
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const next = round === 0 ? addresses : unaskedAddresses(found, asked);
    for (const address of next) asked.add(address);
    found.push(...(await Promise.all(next.map((address) => askStatus(asker, address, timeoutMs)))));
  }
  const peers = peersIn(found);
  const named = new Map(peers.map(({ id, clientAddress }) => [clientAddress, id]));
  const nodes = found.map((one) => ({ ...one, id: one.status?.id ?? named.get(one.address) ?? null }));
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

async function askStatus(asker: HttpAsker, address: string, timeoutMs: number): Promise<FoundNode> {
  const { answer, problem, refusal } = await askNode<NodeStatus>(asker, address, '/v1/status', timeoutMs);
  // Some other servers answer every path with JSON.
  const isForeign = problem === '' && typeof answer?.id !== 'number';
  return {
    address,
    id: null,
    ...(isForeign ? { status: null, problem: NO_NODE } : { status: answer, problem, refusal }),
  };
}
