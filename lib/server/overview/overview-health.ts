import { spareText } from '../../node/members/spare-voters.ts';
import type { KnownCluster } from './known-cluster.ts';
import type { OverviewFinding, OverviewHealth, OverviewSpare } from './overview.ts';

/** Describes in one sentence whether the cluster works. @param findings worst first */
export function overviewHealth(cluster: KnownCluster, findings: readonly OverviewFinding[]): OverviewHealth {
  const { leader, members } = cluster;
  const isLeaderReached = members.some(({ id, isCurrent }) => id === leader && isCurrent);
  const isReadWaiting = findings.some(({ code, node }) => code === 'READS_WAIT' && node === leader);
  const canRead = leader !== 0 && isLeaderReached && !isReadWaiting;
  const canWrite =
    canRead &&
    cluster.spare.besidesLeader >= 0 &&
    !findings.some(({ code }) => code === 'MEMORY_FULL') &&
    !findings.some(({ code, level, node }) => code === 'DISK_LOW' && level === 'problem' && node === leader);
  const worst = findings.find(({ level }) => level !== 'info');
  const level = !canWrite || worst?.level === 'problem' ? 'problem' : worst === undefined ? 'ok' : 'warning';
  const since = findings.filter((finding) => finding.level === worst?.level && finding.since !== null);
  return {
    level,
    sentence: sentenceFor(cluster, canRead, canWrite, worst),
    canWrite,
    canRead,
    since: since.length === 0 ? null : Math.min(...since.map((finding) => finding.since!)),
  };
}

function sentenceFor(
  { leader, members, own }: KnownCluster,
  canRead: boolean,
  canWrite: boolean,
  worst: OverviewFinding | undefined,
): string {
  const works = canWrite
    ? 'Reads and writes work'
    : canRead
      ? 'Reads work, and writes do not'
      : 'Neither reads nor writes work';
  if (worst === undefined) {
    const all = members.length === 1 ? '' : `, and all ${members.length} nodes are healthy`;
    return leader === 0 ? `${works}.` : `${works}: node ${leader} leads${all}.`;
  }
  const whose = worst.node === own.id ? '' : `node ${worst.node} says: `;
  return `${works}${canWrite ? ', but ' : ': '}${whose}${worst.message}.`;
}

/** Describes how many more voters may fail. */
export function overviewSpare({ spare, leader }: KnownCluster): OverviewSpare {
  const besidesLeader = leader === 0 ? spare.any : spare.besidesLeader;
  return {
    voters: Math.max(0, spare.any),
    besidesLeader: Math.max(0, besidesLeader),
    text: spareText(spare, leader),
  };
}
