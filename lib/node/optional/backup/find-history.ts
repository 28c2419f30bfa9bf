import { crc32 } from '../../../../protocol/crc.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { extentOf } from '../../../backup/choose-history.ts';
import { HistoryName } from '../../../backup/history-name.ts';
import {
  Bases,
  clusterTagOf,
  type History,
  listHistories,
  type Mark,
  newHistory,
  Pieces,
  Sources,
  writeSign,
} from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import { skipsLostValues, unionOf } from '../../../machine/sessions/refusals.ts';
import { pause } from '../../../util/runtime.ts';
import type { ServiceDeps } from '../../4-serve-requests/services/node-service.ts';
import { checkKeys } from './key-check.ts';
import type { LeaderTerm } from './leader-term.ts';
import { type Descent, recordOrigins } from './lineage.ts';
import { checkBackupName, refuseRenamedCopy } from './name-check.ts';

const POLL_MS = 10;

/** Where a leader ships to. */
export interface Destination {
  readonly history: History;
  /** The last entry that is there; null in a new history. */
  readonly head: Mark | null;
  readonly claim: number;
}

/**
 * Finds the history that this log continues, or names a new one. The id of a cluster follows from its addresses, and a
 * copy of a volume has it, too. So a history is continued only if its last entry is the very one in this log, and if it
 * was not written from another copy of this directory.
 *
 * @param beforeWrite gets the last entry of that history if this node must first write to the store, which may fail
 */
export async function findHistory(
  leader: LeaderTerm,
  claim: number,
  beforeWrite: (head: Mark) => Promise<void>,
): Promise<Destination> {
  const { log, node, repository } = leader;
  const all = await listHistories(repository);
  const { parent, parentHistory } = node.environment;
  const { clusterName } = node.options;
  await checkKeys(repository, ancestryIn(all, node));
  const own = sourceOf(leader);
  /** A history of this cluster that cannot be continued. */
  let earlier: History | undefined;
  let hasShipped = false;
  for (const history of all.filter(({ cluster }) => cluster === clusterTagOf(node.clusterId)).reverse()) {
    const [bases, pieces, sources] = await Promise.all([
      Bases.all(repository, history),
      log.lastPieces(repository, history),
      Sources.all(repository, history),
    ]);
    const twins = sources.filter(({ incarnation }) => incarnation === own.incarnation);
    hasShipped ||= twins.length > 0 && bases.length > 0;
    // A history whose first base was never completed is not compared, and does not rule out an older history.
    const standing = bases.length === 0 ? null : await log.compare(pieces, bases, claim);
    const isCopy = twins.some(({ place }) => place !== own.place);
    if (isCopy) await refuseRenamedCopy(repository, history, node.options);
    if (standing?.is === 'foreign') continue;
    await checkBackupName(repository, [history], node.options);
    const isAlike = !isCopy && history.isEncrypted === (repository.keyId !== null);
    if (standing?.is === 'own' && isAlike && !(await hasUndone(leader, history, standing.head))) {
      if (twins.length === 0) {
        await beforeWrite(standing.head);
        await markSource(leader, history);
      }
      await HistoryName.record(repository, history, clusterName);
      return { history, head: standing.head, claim: standing.claim };
    }
    if (standing === null) {
      earlier ??= history;
      continue;
    }
    if (!isCopy) await endRest(leader, history);
    hasShipped = true;
    earlier = history;
    break;
  }
  if (earlier === undefined) await checkBackupName(repository, all, node.options, node.clusterId);
  const isChosen = parent !== undefined && !hasShipped;
  // A cluster that has started empty at the same addresses has the parent's id, too, so the id counts only if one line has it.
  const namesakes = all.filter(({ cluster }) => parent !== undefined && cluster === clusterTagOf(parent));
  const only = namesakes.every(({ line }) => line === namesakes[0]!.line) ? namesakes.at(-1) : undefined;
  if (isChosen)
    earlier =
      (parentHistory === undefined ? only : all.find(({ name }) => name === parentHistory)) ?? earlier;
  await leader.confirm();
  return beginHistory(
    leader,
    earlier === undefined ? null : all.findLast(({ line }) => line === earlier.line)!,
    claim,
    { parent: earlier ?? null, isChosen },
  );
}

/**
 * Whether a history records a command as applied that the cluster has since refused because its data is lost.
 * A restore would apply all later entries to a different state, and job acknowledgements, for example, would
 * fail.
 */
async function hasUndone(
  { ended, node, repository }: LeaderTerm,
  history: History,
  head: Mark,
): Promise<boolean> {
  while (node.applier.applied < head.index) {
    if (ended.aborted) throw new CordwoodError('NOT_LEADER', 'this node is no longer the leader');
    await pause(node.runtime, POLL_MS, ended);
  }
  const { recorded, unsaved } = node.state.refusals;
  const known = unionOf(recorded.commands, unsaved.commands);
  const last = known.findLast((command) => command.index <= head.index && !skipsLostValues(command));
  if (last === undefined) return false;
  for await (const piece of Pieces.list(repository, history, last.index)) {
    if (piece.first > last.index) break;
    if (piece.index < last.index) continue;
    const inPiece = known.filter(({ index }) => piece.first <= index && index <= piece.index);
    return inPiece.length > (piece.refusals ?? 0);
  }
  // No piece has the entry, so the first base covers it. A refusal ends its leader's term, so only a head of
  // that same term predates the refusal.
  return head.term === node.core.termAt(last.index);
}

/** Returns the histories of the cluster from which the node's was restored, and then its own. */
export function ancestryIn(all: readonly History[], { clusterId, environment }: ServiceDeps): History[] {
  const ids = [environment.parent, clusterId].filter((id) => id !== undefined);
  return ids.map(clusterTagOf).flatMap((tag) => all.filter(({ cluster }) => cluster === tag));
}

/** Begins a history in the line of `after`, or in a new line. */
export async function beginHistory(
  leader: LeaderTerm,
  after: History | null,
  claim: number,
  descent: Descent,
): Promise<Destination> {
  const { node, repository } = leader;
  const whose = { cluster: clusterTagOf(node.clusterId), isEncrypted: repository.keyId !== null };
  const history = newHistory(whose, after, node.clock.read(), node.runtime.random());
  await HistoryName.record(repository, history, node.options.clusterName);
  await markSource(leader, history);
  // Confirm leadership after the marker is written, so that every later leader sees this history. Otherwise
  // two lines could begin, as if they belonged to two clusters.
  await leader.confirm();
  await recordOrigins(repository, history, descent);
  return { history, head: null, claim };
}

/**
 * Withdraws the "resting" sign of life of a history that this cluster cannot continue, as after an outage of
 * the store.
 */
export async function endRest({ repository }: LeaderTerm, history: History): Promise<void> {
  const extent = await extentOf(repository, history);
  if (extent?.isResting === true)
    await writeSign(repository, history, { timeMs: extent.seenMs + 1, rests: 0 });
}

/**
 * Records a follower's directory in a history, unless the history already lists the node. Otherwise a copy of
 * all volumes would pass for the original whenever its leader is a node that has never led the original.
 */
export async function markFollower(
  repository: Repository,
  history: History,
  node: ServiceDeps,
): Promise<void> {
  const { incarnation } = sourceOf({ node });
  const [next] = await Sources.all(repository, history, incarnation);
  if (next?.incarnation === incarnation) return;
  await checkBackupName(repository, [history], node.options);
  await markSource({ node, repository }, history);
}

function sourceOf({ node }: Pick<LeaderTerm, 'node'>): { incarnation: number; place: number } {
  return { incarnation: crc32(node.incarnation), place: node.environment.place ?? 0 };
}

function markSource(leader: Pick<LeaderTerm, 'node' | 'repository'>, history: History): Promise<void> {
  return leader.repository.put(Sources.nameOf(history, sourceOf(leader)), new Uint8Array(0));
}
