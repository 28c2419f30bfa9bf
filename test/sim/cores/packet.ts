import type { EndReport } from '../../../lib/core/recovery/log-ends.ts';
import type { EntryMeta, Message, SnapshotMeta, Term } from '../../../lib/core/types.ts';
import type { ModelEntry } from '../../../lib/testing/checks/model-log.ts';
import { formatMessage } from '../../../lib/testing/format-message.ts';

/** Data sent between cores: a message with the entries that the driver attached, a snapshot, or where a log ends. */
export type Packet =
  | { readonly kind: 'message'; readonly message: Message; readonly entries: readonly ModelEntry[] }
  /** `life`: the incarnation that asks. */
  | { readonly kind: 'endQuery'; readonly life: number }
  | { readonly kind: 'endAnswer'; readonly life: number; readonly report: EndReport }
  | { readonly kind: 'chunk'; readonly term: Term }
  | { readonly kind: 'snapshot'; readonly term: Term; readonly snapshot: SnapshotMeta };

const dataKinds = new Set(['append', 'appendAck', 'lostLog']);

/** Returns which connection to the other node the packet uses. */
export function laneOf(packet: Packet): string {
  if (packet.kind === 'endQuery' || packet.kind === 'endAnswer') return 'data';
  if (packet.kind !== 'message') return 'bulk';
  return dataKinds.has(packet.message.kind) ? 'data' : 'control';
}

/** Whether the packet tells its receiver that it lacks entries it has acknowledged. */
export function isLossReport(packet: Packet): boolean {
  return packet.kind === 'message' && packet.message.kind === 'refetch' && packet.message.nonce === 0;
}

/** Returns the part of an append's entries that a core sees. */
export function metasOf(entries: readonly ModelEntry[]): EntryMeta[] {
  return entries.map(({ term, kind, sizeBytes, config }) => ({
    term,
    kind,
    sizeBytes,
    ...(config === null ? {} : { config }),
  }));
}

export function describePacket(packet: Packet): string {
  if (packet.kind === 'chunk') return `snapshot chunk term ${packet.term}`;
  if (packet.kind === 'endQuery') return 'end?';
  if (packet.kind === 'endAnswer') {
    const { end, isExact, term } = packet.report;
    return `end ${end === null ? 'unknown' : `${isExact ? '' : 'at least '}${end.index}/${end.term}`} term ${term}`;
  }
  if (packet.kind === 'message') return formatMessage(packet.message);
  return `snapshot ${packet.snapshot.index}/${packet.snapshot.term} term ${packet.term}`;
}
