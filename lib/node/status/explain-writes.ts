import { isVoter, memberIds, zonesOf } from '../../core/quorum.ts';
import type { Config, NodeId } from '../../core/types.ts';
import { counted } from '../../util/text.ts';
import type { Finding, FindingCode } from '../../util/finding.ts';
import { quorumOf } from '../members/quorum-view.ts';
import type { DescribedNode } from './described-node.ts';

/** Explains what is wrong with the disk and the process. */
export function aboutDiskAndProcess(node: DescribedNode): Finding[] {
  const { health, space } = node;
  const findings: Finding[] = [];
  if (space.low) {
    const { full, freeBytes } = space;
    const effect = full
      ? 'it takes no more entries, and requests to it may wait until there is room'
      : 'it takes no writes as a leader';
    findings.push({
      topic: 'disk',
      code: full ? 'DISK_FULL' : 'DISK_LOW',
      severity: full ? 'problem' : 'warning',
      message: `the disk of this node is nearly full, ${freeBytes} bytes are left: ${effect}`,
      data: { freeBytes },
    });
  }
  if (health.diskStalled) {
    const ms = Math.round(health.oldestWriteMs);
    const message = `the disk has not answered a sync for ${ms} ms`;
    findings.push({ topic: 'disk', code: 'DISK_STALLED', severity: 'problem', message, data: { ms } });
  }
  const { trouble } = node.snapshots;
  if (trouble !== null) {
    const { code, isLasting, message } = trouble;
    const severity = isLasting ? 'problem' : 'warning';
    findings.push({ topic: 'node', code, severity, message });
  }
  if (health.stalls > 0) {
    const message = `the process stood still ${counted(health.stalls, 'time')} lately`;
    findings.push({
      topic: 'node',
      code: 'PROCESS_STALLS',
      severity: 'warning',
      message,
      data: { stalls: health.stalls },
    });
  }
  return findings;
}

/** Explains why writes wait. */
export function aboutWrites(node: DescribedNode): Finding[] {
  const { core, forwarder, options, applier } = node;
  const { now } = node.loop;
  const { proposals, batcher } = node.pipeline;
  const findings: Finding[] = [];
  const add = (
    code: FindingCode,
    severity: Finding['severity'],
    message: string,
    data: Finding['data'],
  ): void => {
    findings.push({ topic: 'writes', code, severity, message, ...(data === undefined ? {} : { data }) });
  };
  if (node.admission.saturated) {
    const bytes = node.admission.uncommittedBytes;
    const message = `${bytes} bytes wait to be committed: this node reads no more requests`;
    add('SATURATED', 'warning', message, { bytes });
  }
  const { refusal } = node.space;
  if (core.role === 'leader' && refusal !== null)
    add('DISK_LOW', 'problem', `this node leads and takes no writes: ${refusal}`, undefined);
  if (core.role === 'leader') {
    const waitedMs = proposals.inFlight === 0 ? 0 : Math.round(now - proposals.oldestMs);
    if (waitedMs > options.electionTimeoutMs / 4) {
      const oldest = core.commitIndex + 1;
      const behind = memberIds(core.config).filter(
        (id) =>
          isVoter(core.config, id) && (id === options.id ? core.durableIndex : matchOf(node, id)) < oldest,
      );
      const { copies, zones, isMajority } = quorumOf(core.config);
      const where =
        (isMajority ? 'a majority' : `${copies} nodes`) + (zones === 1 ? '' : ` in ${zones} zones`);
      const zoned = zones === 1 ? '' : zonesBehind(core.config, behind);
      const message =
        `the oldest write waits for ${waitedMs} ms: entry ${oldest} is not yet durable on ${where}; ` +
        `it is missing on node${behind.length === 1 ? '' : 's'} ${behind.join(', ')}${zoned}`;
      add('COMMIT_WAITS', 'problem', message, { waitedMs, index: oldest, behind });
    }
    if (core.transferring) {
      const bytes = batcher.queuedBytes;
      add('TRANSFERRING', 'info', 'writes wait while leadership is handed over', { bytes });
    }
  } else if (forwarder.bytes > 0) {
    const bytes = forwarder.bytes;
    add('FORWARDED', 'info', `${bytes} bytes of requests are with the leader`, { bytes });
  }
  const unapplied = core.commitIndex - applier.applied;
  if (unapplied > 0) {
    const verb = unapplied === 1 ? 'is' : 'are';
    const message = `${counted(unapplied, 'committed entry', 'committed entries')} ${verb} not applied yet`;
    add('APPLYING', 'info', message, { entries: unapplied });
  }
  return findings;
}

/** Names the zones in which no voter has the entry. */
function zonesBehind({ voters, members }: Config, behind: readonly NodeId[]): string {
  const missing = [...zonesOf(voters, members)].filter(([, ids]) => ids.every((id) => behind.includes(id)));
  if (missing.length === 0) return '';
  return `, and so in the whole of zone ${missing.map(([zone]) => zone).join(', ')}`;
}

function matchOf(node: DescribedNode, id: NodeId): number {
  return node.core.progressOf(id)?.match ?? 0;
}
