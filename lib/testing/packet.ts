import type { EndReport } from '../core/recovery/log-ends.ts';
import type { EntryMeta, Message, SnapshotMeta, Term } from '../core/types.ts';
import type { ModelEntry } from './checks/model-log.ts';

/** Data sent between cores: a message with the entries that the driver attached, a snapshot, or where a log ends. */
export type Packet =
  | { readonly kind: 'message'; readonly message: Message; readonly entries: readonly ModelEntry[] }
  /** `life`: the incarnation that asks. */
  | { readonly kind: 'endQuestion'; readonly life: number }
  | { readonly kind: 'endAnswer'; readonly life: number; readonly report: EndReport }
  | { readonly kind: 'chunk'; readonly term: Term }
  | { readonly kind: 'snapshot'; readonly term: Term; readonly snapshot: SnapshotMeta };

const dataKinds = new Set(['append', 'appendAck', 'lostLog']);

/** Returns which connection to the other node the packet uses. */
export function laneOf(packet: Packet): string {
  if (packet.kind === 'endQuestion' || packet.kind === 'endAnswer') return 'data';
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
  if (packet.kind === 'endQuestion') return 'end?';
  if (packet.kind === 'endAnswer') {
    const { end, isExact, term } = packet.report;
    return `end ${end === null ? 'unknown' : `${isExact ? '' : 'at least '}${end.index}/${end.term}`} term ${term}`;
  }
  if (packet.kind === 'message') return formatMessage(packet.message);
  return `snapshot ${packet.snapshot.index}/${packet.snapshot.term} term ${packet.term}`;
}

/** Formats a message between cores as one readable line, for traces and golden scripts. */
export function formatMessage(m: Message): string {
  switch (m.kind) {
    case 'voteRequest': {
      const name = m.pre ? 'preVote?' : m.transfer ? 'vote? (transfer)' : 'vote?';
      return `${name} term ${m.term} last ${m.lastIndex}/${m.lastTerm}`;
    }
    case 'voteResponse':
      return `${m.pre ? 'preVote' : 'vote'} ${m.granted ? 'granted' : 'refused'} term ${m.term}`;
    case 'append': {
      const range = m.last === m.prevIndex ? 'empty' : `${m.prevIndex + 1}…${m.last}`;
      return `append term ${m.term} prev ${m.prevIndex}/${m.prevTerm} ${range} commit ${m.commit}`;
    }
    case 'appendAck':
      return m.rejected
        ? `appendAck term ${m.term} rejected prev ${m.prevIndex} hint ${m.hintIndex}/${m.hintTerm}`
        : `appendAck term ${m.term} match ${m.match}`;
    case 'heartbeat':
      return `heartbeat term ${m.term} commit ${m.commit}${m.readSeq > 0 ? ` read ${m.readSeq}` : ''}${m.restMs > 0 ? ` rest ${m.restMs}` : ''}`;
    case 'heartbeatAck':
      return `heartbeatAck term ${m.term}${m.readSeq > 0 ? ` read ${m.readSeq}` : ''}`;
    case 'rouse':
      return `rouse term ${m.term}`;
    case 'timeoutNow':
      return `timeoutNow term ${m.term}`;
    case 'readRequest':
      return `read? term ${m.term} token ${m.token}`;
    case 'readResponse':
      return `read ${m.ok ? `at ${m.index}` : 'refused'} term ${m.term} token ${m.token}`;
    case 'lostLog':
      return `lostLog term ${m.term} nonce ${m.nonce}`;
    case 'refetch':
      return `refetch term ${m.term} nonce ${m.nonce} up to ${m.index}`;
  }
}
