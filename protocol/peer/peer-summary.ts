import type { Role } from '../../lib/core/types.ts';
import type { ByteWriter } from '../byte-writer.ts';
import { MAX_ADDRESS_LENGTH, MAX_MEMBERS, PEER_HEADER_BYTES, PeerKind } from '../constants.ts';
import { decodeFields, type DecodedMap, writeValue } from '../msgpack/msgpack.ts';
import {
  beginPeerFrame,
  checkPeerFrame,
  decodeMap,
  encodeMap,
  peerError,
  readField,
  sealPeerFrame,
} from './peer-frame.ts';

/** Asks a node to send summaries of itself for a while, because a user is viewing the cluster through the sender. */
export interface Watch {
  readonly forMs: number;
  /**
   * Nodes that the sender cannot reach. The receiver must forward their summaries to it. Absent: the same nodes as
   * before.
   */
  readonly beyond?: readonly number[] | undefined;
}

export const EventKinds = [
  /** A node went into quarantine or its disk filled up, or such a problem has ended. */
  'node',
  /** A node has become leader, or there is no leader. */
  'leader',
  /** A node has started. */
  'restart',
  /** The members or the voters have changed. */
  'members',
  /** Two nodes have lost or restored their connection. */
  'connection',
  /** One node refuses another. */
  'refusal',
  /** Certificates or identities were reloaded. */
  'reload',
  /** A login failed. */
  'login',
] as const;
export type EventKind = (typeof EventKinds)[number];

/** Something that happened to a node. */
export interface NodeEvent {
  /** Milliseconds since 1970, by the clock of the node that noticed it. */
  readonly time: number;
  readonly kind: EventKind;
  readonly text: string;
  /** The other node involved, if there is one. */
  readonly about?: number | undefined;
  /** How often it has happened; the last time was at `time`. */
  readonly times: number;
}

export interface SummaryFinding {
  readonly code: string;
  readonly topic: string;
  readonly severity: 'info' | 'warning' | 'problem';
  readonly message: string;
  readonly peer?: number | undefined;
  /** Only in a node's own summary: it is not sent. */
  readonly data?: Readonly<Record<string, unknown>> | undefined;
}

/** The state of a node, as reported by the node itself. */
export interface NodeSummary {
  readonly id: number;
  readonly role: Role;
  readonly term: number;
  /** 0: unknown. */
  readonly leader: number;
  readonly appliedIndex: number;
  /** How long it needs to apply the committed entries. Absent if it has no backlog. */
  readonly backlogMs?: number | undefined;
  readonly clientAddress: string;
  /** The nodes to which it is connected. */
  readonly connected: readonly number[];
  /** 0: unknown. */
  readonly diskFreeBytes: number;
  readonly diskUsedBytes: number;
  /** Data in page files and in memory, and how often the cache lacked a page. Absent if there are no page files. */
  readonly pagedBytes?: number | undefined;
  readonly cacheBytes?: number | undefined;
  readonly cacheMisses?: number | undefined;
  /** Median time of its last writes to disk, in microseconds; 0: it wrote nothing in the last second. */
  readonly syncUs: number;
  readonly version: string;
  /** When the first of its certificates expires, in milliseconds since 1970; 0: it has no certificates. */
  readonly certificateUntil: number;
  /** On its own clock. */
  readonly startedAt: number;
  /** Why it neither leads nor serves clients; empty if it does. */
  readonly quarantine: string;
  readonly findings: readonly SummaryFinding[];
  /** Absent: the same as in its last summary. */
  readonly events?: readonly NodeEvent[] | undefined;
}

/** Longer texts are truncated. */
const MAX_TEXT_LENGTH = 1_000;
export const MAX_SUMMARY_FINDINGS = 32;
export const MAX_SUMMARY_EVENTS = 256;
const MAX_WATCH_MS = 600_000;

const ROLES: readonly Role[] = ['follower', 'preCandidate', 'candidate', 'leader'];
const SEVERITIES: readonly SummaryFinding['severity'][] = ['warning', 'problem', 'info'];

export function encodeWatch(out: ByteWriter, { forMs, beyond }: Watch): void {
  encodeMap(out, PeerKind.watch, { forMs, beyond });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeWatch(bytes: Uint8Array, start: number, end: number): Watch {
  const fields = decodeMap(bytes, start, end, 'watch');
  return {
    forMs: fields.integer('forMs', MAX_WATCH_MS),
    ...(fields.has('beyond') ? { beyond: idsOf(fields, 'beyond') } : {}),
  };
}

/** Encodes all parts that change only when the node's state does, so that equal summaries have equal bytes. */
export function encodeSummaryBody(out: ByteWriter, summary: NodeSummary): void {
  const { findings, events } = summary;
  writeValue(out, {
    ...summary,
    quarantine: cut(summary.quarantine),
    findings: findings.slice(0, MAX_SUMMARY_FINDINGS).map((each) => ({
      ...each,
      message: cut(each.message),
      data: undefined,
    })),
    events: events?.slice(-MAX_SUMMARY_EVENTS).map((each) => ({ ...each, text: cut(each.text) })),
  });
}

/** @param nowMs the sender's clock, in milliseconds since 1970 */
export function encodeSummary(out: ByteWriter, nowMs: number, body: Uint8Array): void {
  const start = beginPeerFrame(out, PeerKind.summary);
  out.u64(nowMs).bytes(body);
  sealPeerFrame(out, start);
}

/**
 * Decodes a summary and the sender's clock.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeSummary(
  bytes: Uint8Array,
  start: number,
  end: number,
): [summary: NodeSummary, nowMs: number] {
  if (end - start < PEER_HEADER_BYTES + 8) throw peerError('a summary frame is truncated');
  checkPeerFrame(bytes, start, end, end);
  const fields = decodeFields(bytes, start + PEER_HEADER_BYTES + 8, end, 'summary');
  const summary: NodeSummary = {
    id: fields.integer('id'),
    role: oneOf(fields, 'role', ROLES),
    term: fields.integer('term'),
    leader: fields.integer('leader'),
    appliedIndex: fields.integer('appliedIndex'),
    ...(fields.has('backlogMs') && { backlogMs: fields.integer('backlogMs') }),
    clientAddress: fields.string('clientAddress', MAX_ADDRESS_LENGTH),
    connected: idsOf(fields, 'connected'),
    diskFreeBytes: fields.integer('diskFreeBytes'),
    diskUsedBytes: fields.integer('diskUsedBytes'),
    ...(fields.has('pagedBytes') && {
      pagedBytes: fields.integer('pagedBytes'),
      cacheBytes: fields.integer('cacheBytes'),
      cacheMisses: fields.integer('cacheMisses'),
    }),
    syncUs: fields.integer('syncUs'),
    version: fields.string('version', 64),
    certificateUntil: fields.integer('certificateUntil'),
    startedAt: fields.integer('startedAt'),
    quarantine: fields.string('quarantine', MAX_TEXT_LENGTH),
    findings: fields.list('findings', MAX_SUMMARY_FINDINGS).map(findingOf),
    ...(fields.has('events') ? { events: fields.list('events', MAX_SUMMARY_EVENTS).map(eventOf) } : {}),
  };
  return [summary, readField(bytes, start + PEER_HEADER_BYTES)];
}

function findingOf(fields: DecodedMap): SummaryFinding {
  return {
    code: fields.string('code', 64),
    topic: fields.string('topic', 64),
    severity: oneOf(fields, 'severity', SEVERITIES),
    message: fields.string('message', MAX_TEXT_LENGTH),
    ...(fields.has('peer') ? { peer: fields.integer('peer') } : {}),
  };
}

function eventOf(fields: DecodedMap): NodeEvent {
  return {
    time: fields.integer('time'),
    kind: oneOf(fields, 'kind', EventKinds),
    text: fields.string('text', MAX_TEXT_LENGTH),
    times: fields.integer('times'),
    ...(fields.has('about') ? { about: fields.integer('about') } : {}),
  };
}

function idsOf(fields: DecodedMap, name: string): number[] {
  const ids = fields.get(name);
  if (!Array.isArray(ids) || ids.length > MAX_MEMBERS || !ids.every((id) => Number.isSafeInteger(id)))
    throw peerError(`${name} is not a list of nodes`);
  return ids as number[];
}

/** Returns the word in `fields`. Later versions may add new words, which are replaced with the first of `known`. */
function oneOf<T extends string>(fields: DecodedMap, name: string, known: readonly T[]): T {
  const value = fields.string(name, 64);
  return known.find((each) => each === value) ?? known[0]!;
}

function cut(text: string): string {
  const short = text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH - 1)}…` : text;
  // Half of a surrogate pair cannot be encoded.
  return short.replace(/\p{Surrogate}/gu, '\ufffd');
}
