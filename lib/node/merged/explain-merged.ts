import type { Finding } from '../../util/finding.ts';
import { olderCopy, type OpenMerged } from './open-merged.ts';

/** Returns the problems with a node's merged data since its start. */
export function aboutMerged({
  compaction,
  damage,
  differing,
  isOlderCopy,
}: Pick<OpenMerged, 'compaction' | 'damage' | 'differing' | 'isOlderCopy'>): readonly Finding[] {
  const findings: Finding[] = [];
  if (damage !== null) {
    const message = `a part of the merged data was damaged, and what only this node had of it is lost: ${damage}`;
    findings.push({ topic: 'disk', code: 'MERGED_DAMAGED', severity: 'warning', message });
  }
  if (compaction.failure !== null) {
    const message = `the journal of the merged data grows, because no snapshot of it could be taken: ${compaction.failure.message}`;
    findings.push({ topic: 'disk', code: 'SNAPSHOT_FAILED', severity: 'warning', message });
  }
  if (isOlderCopy) {
    const message = `${olderCopy}; the other nodes have sent what was missing`;
    findings.push({ topic: 'disk', code: 'MERGED_OLDER', severity: 'info', message });
  }
  for (const peer of differing) {
    const message = `merged data differs from that of node ${peer}, although both have seen the same changes`;
    findings.push({ topic: 'peer', code: 'MERGED_DIFFERS', severity: 'problem', message, peer });
  }
  return findings;
}
