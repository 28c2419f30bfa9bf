import { createHash } from 'node:crypto';
import { formatAddress, isSameAddress, parseAddress } from '../../../../protocol/address.ts';
import { type ClusterLabel, compareLabels, labelOf, labelText } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';
import type { Config, Member } from '../../../core/types.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import type { Recovery } from '../../../log/log-store.ts';
import { shellCommand } from '../../../util/text.ts';
import type { ResolvedOptions } from '../../0-base/options/options.ts';

type Begun = Pick<ResolvedOptions, 'clusterName' | 'members'>;

const directoryRefusals = new WeakSet<CordwoodError>();

/**
 * Returns the cluster's id. Nodes that are started with the same list calculate the same id before they have met. Names
 * distinguish two clusters on the same addresses. A node that joins later gets the id from a member.
 */
export function clusterIdOf({ clusterName, members }: Begun): string {
  const text = [clusterName, ...members.map((member) => member.peerAddress)].join('\n');
  return createHash('sha256').update(text).digest('hex').slice(0, 32);
}

/** Returns the id of the cluster that would begin with these normalized addresses. */
export function clusterIdOfList(list: readonly string[], clusterName = ''): string {
  return clusterIdOf({ clusterName, members: list.map((peerAddress, i) => ({ id: i + 1, peerAddress })) });
}

/** Returns the list in the form that `--cluster` takes. */
export function listText(members: readonly Member[]): string {
  return members.map(({ peerAddress }) => peerAddress).join(',');
}

/** Whether both lists have the same addresses in the same places, however they are written. */
export function isSameList(a: readonly Member[], b: readonly Member[]): boolean {
  return (
    a.length === b.length && a.every((one, i) => isSameAddress(one.peerAddress, b[i]?.peerAddress ?? ''))
  );
}

/**
 * Whether nodes that `listed` adds to the members could begin a cluster of their own, because they are a majority of the
 * list. This happens if somebody changes the list of a single node to three: the other two would not take part in its
 * cluster, and clients would find other data there.
 */
function wouldSplit(members: readonly Member[], listed: readonly Member[]): boolean {
  const isKnown = (one: Member): boolean =>
    members.some(({ peerAddress }) => isSameAddress(peerAddress, one.peerAddress));
  const added = listed.filter((one) => !isKnown(one)).length;
  return listed.length > members.length && 2 * added > listed.length;
}

/** The entry in which a new cluster activates its features. */
const FIRST_ACTIVATION = 2;

/**
 * Whether a node must be started with the list that its cluster began with. The rule: the list counts until the cluster
 * has stored a configuration, and from then on that configuration does. A list that `wouldSplit` the first members is
 * never ignored.
 *
 * The activation in a new cluster stores a configuration, too, but does not count: otherwise no list would ever be checked. A
 * restored cluster has no such entry: its first configuration lies wherever the backup ended, and no list gives its id.
 */
function isListBinding(identity: Identity, recovery: Recovery, options: ResolvedOptions): boolean {
  const { configs, damage, doubt, snapshot } = recovery;
  if (identity.joined === true || options.join !== null) return false;
  // The present members may be part of the lost data, and then only the other nodes know them.
  if (damage !== null || doubt !== null) return false;
  const stored = configs.at(-1) ?? (snapshot && { index: snapshot.configIndex, config: snapshot.config });
  if (stored === null || stored.index === 0) return true;
  const { members } = stored.config;
  const isOfActivation =
    identity.origin === undefined && stored.index <= FIRST_ACTIVATION && !mayMoveAlone(identity, options);
  return isSameList(members, identity.members) && (isOfActivation || wouldSplit(members, options.members));
}

/** A program's only node may come back at another address, such as another free port, because no member looks for it. */
function mayMoveAlone({ members }: Identity, options: ResolvedOptions): boolean {
  return !options.checksList && members.length <= 1 && options.members.length <= 1;
}

/**
 * Refuses to open a directory with another list than the one its cluster began with, where that list is binding.
 *
 * @throws CordwoodError `WRONG_CLUSTER`, with both lists and advice on what the caller may have wanted
 */
export function checkList(
  path: string,
  identity: Identity,
  recovery: Recovery,
  options: ResolvedOptions,
): void {
  const { members } = identity;
  if (isSameList(members, options.members) || !isListBinding(identity, recovery, options)) return;
  throw directoryRefusal(
    `${path} belongs to a cluster that was created with --cluster ${listText(members)}, but ` +
      `the node was started with ${listText(options.members)}; ${adviceOn(members, options)}`,
  );
}

/** Returns the error for settings that contradict the node's own directory. */
export function directoryRefusal(message: string): CordwoodError {
  const error = new CordwoodError('WRONG_CLUSTER', message);
  directoryRefusals.add(error);
  return error;
}

/** Whether `directoryRefusal` made `error`. Other errors with its code judge the answers of other nodes, which may change. */
export function isDirectoryRefusal(error: CordwoodError): boolean {
  return directoryRefusals.has(error);
}

/**
 * Returns the label of the cluster that all of these nodes belong to. There must be at least one node.
 *
 * @throws CordwoodError `WRONG_CLUSTER` if they belong to different clusters
 */
export function commonLabel(nodes: readonly Introduction[]): ClusterLabel {
  const label = labelOf(nodes.find(({ clusterIdentity }) => clusterIdentity !== undefined) ?? nodes[0]!);
  if (nodes.every((node) => compareLabels(label, node) !== 'other')) return label;
  const list = nodes.map((node) => `node ${node.nodeId} to ${labelText(node)}`).join(', ');
  throw new CordwoodError(
    'WRONG_CLUSTER',
    `the addresses in the cluster list belong to different clusters: ${list}`,
  );
}

function adviceOn(old: readonly Member[], { members, clientAddress }: ResolvedOptions): string {
  const isOld = (member: Member): boolean =>
    old.some((one) => isSameAddress(one.peerAddress, member.peerAddress));
  const added = members.filter((member) => !isOld(member));
  if (members.length - added.length < old.length)
    return (
      'check whether the directory belongs to another cluster. If a node has moved, keep the original ' +
      'list, and start the node that moved with --peer-listen (docs/members.md, “A new address”)'
    );
  const addr = clientAddress === '' ? [] : ['--addr', clientAddress];
  const commands = added.map(({ peerAddress }, i) =>
    shellCommand('cordwood', 'member', 'add', old.length + 1 + i, peerAddress, ...addr),
  );
  return (
    'to add nodes, start this node with the original list and each new node with --join and an empty ' +
    `directory (docs/members.md, “Add or remove a node”), and then run: ${commands.join(' && ')}`
  );
}

/**
 * Says what to do if a node listens elsewhere than the members look for it, because it has moved or its command line
 * has a mistake. Null if the addresses agree.
 */
export function movedAddress(
  { members, voters, learners }: Config,
  { id, peerAddress, listenAddress }: Pick<ResolvedOptions, 'id' | 'peerAddress' | 'listenAddress'>,
): string | null {
  const known = members.find((member) => member.id === id)?.peerAddress;
  if (known === undefined || isSameAddress(known, peerAddress) || isSameAddress(known, listenAddress))
    return null;
  const { host, port } = parseAddress(listenAddress);
  // Peers cannot connect to "all addresses", so the host comes from the list.
  const reached =
    host === '0.0.0.0' || host === '::' ? formatAddress(parseAddress(peerAddress).host, port) : listenAddress;
  const rest = learners.length === 0 ? [] : ['--learners', learners.join(',')];
  const command = shellCommand(
    'cordwood',
    'member',
    'set',
    '--voters',
    voters.join(','),
    ...rest,
    `${id}=${reached}`,
  );
  return (
    `the members look for this node at ${known}, but it listens at ${listenAddress}: ` +
    `correct its command line, or give the members the new address: ${command}`
  );
}
