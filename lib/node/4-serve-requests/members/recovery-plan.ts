import { REPAIRABLE } from '../../../log/directory/inspect-directory.ts';
import { UNKNOWN } from '../../../log/directory/lost-identity.ts';
import { pageFileNumber } from '../../../log/pages/page-directory.ts';
import { canElect, canWrite, isVoter, memberIds } from '../../../core/quorum.ts';
import type { Config, NodeId, Term } from '../../../core/types.ts';
import type { SalvagedLog } from '../../../log/directory/salvage-log.ts';
import { compareLabels, labelText } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { bootstrapOf } from '../../0-base/options/options.ts';

/** A plan for the remaining directories of a cluster that lost its quorum permanently. */
export interface RecoveryPlan {
  readonly clusterId: string;
  /**
   * The logs, beginning with the one that would win an election: by the term of the last entry, then by its index.
   * Nodes that came back empty are last.
   */
  readonly ranked: readonly SalvagedLog[];
  /** The configuration in force, according to the best of the logs. */
  readonly config: Config;
  /** Voters of that configuration whose directories are not here. */
  readonly lost: readonly NodeId[];
  /**
   * Nodes whose directory is here but is not the one that the others know. The data in the known one is lost as well.
   */
  readonly replaced: readonly NodeId[];
  /** Whether enough undamaged voters are left to continue without recovery. */
  readonly quorumLeft: boolean;
  /** Whether enough voters are left if those count whose logs the others can repair. */
  readonly healsItself: boolean;
  /** Whether acknowledged data may be lost, because only lost or damaged nodes had it. */
  readonly mayLose: boolean;
  /** A term above every term that any of the nodes has seen. */
  readonly term: Term;
}

/** Fills the gaps in each log with what the others have. */
export function combineLogs(survivors: readonly SalvagedLog[]): void {
  for (const one of survivors) one.completeFrom(survivors);
  const { ranked, replaced } = planRecovery(survivors);
  const { lastIndex: index, lastTerm: term, lost } = ranked[0]!;
  // The snapshot of a node whose log is shorter may hold what is lost.
  for (const one of ranked)
    if (one.committedIndex >= (lost[0]?.first ?? Infinity) && !replaced.includes(one.identity.nodeId))
      one.completeFrom(survivors, { index, term });
  // All pages come from one directory, and one with a shorter log may have more of them.
  const best = planRecovery(survivors).ranked[0]!;
  for (const one of ranked)
    if (one.lostPlaces < best.lostPlaces && !replaced.includes(one.identity.nodeId))
      one.catchUpWith(best, survivors);
}

/**
 * Ranks the remaining directories and determines what may be lost.
 *
 * @throws CordwoodError `WRONG_CLUSTER` if they are of different clusters, `BAD_OPTION` if two are of one node
 */
export function planRecovery(survivors: readonly SalvagedLog[]): RecoveryPlan {
  const byLog = [...survivors].sort(
    (a, b) =>
      b.lastTerm - a.lastTerm ||
      b.lastIndex - a.lastIndex ||
      lostCount(a) - lostCount(b) ||
      a.doubtful.length - b.doubtful.length ||
      a.lostPlaces - b.lostPlaces ||
      a.damagedPageFiles - b.damagedPageFiles,
  );
  const replaced = byLog.filter((one) => isReplaced(one, byLog));
  const kept = byLog.filter((one) => !replaced.includes(one));
  // A node that came back empty may have reached a later term on its own, but it holds no data that was
  // acknowledged before.
  const ranked = [...kept, ...replaced];
  const [best] = ranked;
  if (best === undefined)
    throw new CordwoodError('BAD_OPTION', 'no data directory was given to recover from');
  const { clusterId } = best.identity;
  for (const { identity, report } of ranked) {
    const other = ranked.find((one) => compareLabels(one.identity, identity) === 'other');
    if (other !== undefined) {
      const message =
        `${other.report.path} belongs to cluster ${labelText(other.identity)}, but ${report.path} belongs to ${labelText(identity)}: ` +
        'specify only the directories of the cluster whose data you want, and keep the others (docs/recovery.md, “Two histories”)';
      throw new CordwoodError('WRONG_CLUSTER', message);
    }
    const twin = ranked.find((other) => other.identity.nodeId === identity.nodeId);
    if (twin !== undefined && twin.identity !== identity)
      throw new CordwoodError(
        'BAD_OPTION',
        `${report.path} and ${twin.report.path} are both data directories ` +
          `of node ${identity.nodeId}: specify only one of them`,
      );
  }
  const config = configOf(best);
  const present = kept.map(({ identity }) => identity.nodeId);
  // Nodes with damaged pages start, and repair each other.
  const whole = new Set(
    kept
      .filter(({ report }) =>
        report.problems.every(({ file, reason }) => pageFileNumber(file) !== null || reason === REPAIRABLE),
      )
      .map(({ identity }) => identity.nodeId),
  );
  const complete = new Set([
    ...whole,
    ...kept.filter((one) => one.isRepaired).map(({ identity }) => identity.nodeId),
  ]);
  const { outgoing, outgoingCopies } = config;
  const sets: Config[] = [
    { ...config, outgoing: [] },
    {
      ...bootstrapOf([]),
      voters: outgoing,
      ...(outgoingCopies === undefined ? {} : { copies: outgoingCopies }),
    },
  ].filter((set) => set.voters.length > 0);
  return {
    clusterId,
    ranked,
    config,
    lost: memberIds(config).filter((id) => isVoter(config, id) && !present.includes(id)),
    replaced: replaced.map(({ identity }) => identity.nodeId),
    quorumLeft: sets.length > 0 && canElect(config, (id) => whole.has(id)),
    healsItself: sets.length > 0 && canElect(config, (id) => complete.has(id)),
    // Nothing is lost only if the missing nodes could not commit anything in either set. While both sets are
    // in force, both must agree. But the change may have ended without the survivors, or may never have begun
    // elsewhere, and then one set decides alone. Counter-example if one set were enough: 1 and 2 are left of
    // {1, 2, 3} → {3, 4, 5}, switched off when they had acknowledged the change. The new three completed it
    // and continued, and none of that is here.
    mayLose: sets.length === 0 || sets.some((set) => canWrite(set, (id) => !complete.has(id))),
    term: 1 + Math.max(...ranked.map(({ hardState, lastTerm }) => Math.max(hardState.term, lastTerm))),
  };
}

function lostCount({ lost }: SalvagedLog): number {
  return lost.reduce((sum, { first, last }) => sum + last + 1 - first, 0);
}

/** Returns the configuration in force, according to this log. */
function configOf({ config, identity }: SalvagedLog): Config {
  return config ?? bootstrapOf(identity.members);
}

/**
 * Whether a node came back with an empty directory after it had lost its own. Such a node holds no data that it
 * acknowledged before, and the others refuse it, so it counts for no majority.
 *
 * `byLog` holds all logs, the furthest first. The newest configuration that names the node's directory decides,
 * whichever node has it: the node's own may be that of a new cluster, and a node that joined after the loss has met
 * neither directory.
 */
function isReplaced({ identity }: SalvagedLog, byLog: readonly SalvagedLog[]): boolean {
  const { nodeId, incarnation } = identity;
  if (incarnation === UNKNOWN) return false;
  const settled = byLog
    .flatMap((one) => configOf(one).members)
    .find((member) => member.id === nodeId && member.incarnation !== undefined);
  // A leader has checked the directory before it added the node's incarnation to the configuration.
  if (settled !== undefined) return settled.incarnation !== incarnation;
  return byLog.some(({ report }) => report.peers.some(([id, met]) => id === nodeId && met !== incarnation));
}
