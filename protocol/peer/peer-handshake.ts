import {
  Lane,
  PeerKind,
  PREAMBLE_BYTES,
  spokenVersions,
  type VersionRange,
  MAX_ADDRESS_LENGTH,
} from '../constants.ts';
import type { DecodedMap } from '../msgpack/msgpack.ts';
import { decodeMap, mapFrame, openingFrame } from './peer-frame.ts';

/** Largest frame of a handshake. No more than this is kept for a connection that has not identified itself. */
export const MAX_HANDSHAKE_BYTES = 4096;

/** Maximum time for which a node can promise its vote. */
const MAX_LEASE_MS = 3_600_000;
export const MAX_PRIORITY = 1_000_000;

/** Names of the features in `features`. */
export const PeerFeature = {
  /** The node accepts encrypted connections on its peer port, and has a certificate. */
  tls: 'tls',
  /** The node sends summaries of itself on request: `watch` and `summary`. */
  summaries: 'summaries',
  /** The node answers `clock` frames. */
  clocks: 'clocks',
  /** The node confirms `mergedProbe` frames. */
  probes: 'probes',
  /** The node understands the flag of a `report` which says that the sender's memory is full. */
  memory: 'memory',
  /** The node understands the long form of a `report`, with the sender's volume and its room for caches. */
  room: 'room',
  /** The node answers `mergedClose` with `mergedClosed`, and understands that answer. */
  closed: 'closed',
  /** The node understands `mergedReopen`. */
  reopen: 'reopen',
  /** The node answers `repairQuestion`, and understands `repairNotice`. */
  repair: 'repair',
  /** The node answers `entriesQuestion`. */
  entries: 'entries',
  /** The node understands `snapshotRound`. */
  rounds: 'rounds',
  /** The node understands the flags of a `report` about the workers in the sender's process. */
  workers: 'workers',
  /** The node understands the flags of a `report` about planned stops, and reports when its disk refuses entries. */
  stops: 'stops',
  /** The node accepts the lane `messages` and its frames. */
  messages: 'messages',
  /** The node understands, and passes on, `messages` frames of the type `unreached`. */
  unreached: 'unreached',
  /** The node understands `backlog`, `snapshotOffer` and `snapshotPause`. */
  backlog: 'backlog',
  /** The node understands `linkMark`, and answers `linkStatus`. */
  links: 'links',
  /** The node has the option `holdVersion`. */
  holdsVersion: 'holdsVersion',
} as const;

/** The features that every node of this version announces. The others depend on its settings. */
export const STANDARD_PEER_FEATURES: readonly string[] = Object.values(PeerFeature).filter(
  (feature) => feature !== PeerFeature.tls && feature !== PeerFeature.holdsVersion,
);

/** How each side of a connection between nodes introduces itself. */
export interface PeerIntroduction {
  readonly clusterId: string;
  /** Node id of the sender. */
  readonly from: number;
  /** Node id that the sender wants to reach. */
  readonly to: number;
  readonly incarnation: string;
  /** `host:port` at which clients reach the sender. */
  readonly clientAddress: string;
  /** Maximum size of a frame that the sender accepts. */
  readonly maxFrameBytes: number;
  /** Names of optional features that the sender supports beyond its version; unknown ones are ignored. */
  readonly features: readonly string[];
  /** Address at which peers reach the sender. A node that does not know the sender yet needs it to answer. */
  readonly peerAddress?: string;
  /** Index of the configuration in force at the sender. */
  readonly configIndex?: number;
  /**
   * The sender's promise: after acknowledging a heartbeat, it votes for no other node for this long, not even after a
   * restart. 0 or absent: no promise.
   */
  readonly leaseMs?: number;
  /** Among voters that have caught up, the one with the highest priority should lead. Absent: 0. */
  readonly priority?: number;
  /** The cluster's time as the sender knows it, in milliseconds since 1970. */
  readonly timeMs?: number;
}

/** The first frame of a connection, from the side that dialled. */
export interface Hello extends PeerIntroduction {
  readonly lane: Lane;
  /**
   * The sender's previous connection of this lane still delivers its last frames. Absent: the sender has abandoned that
   * connection.
   */
  readonly succeeds?: boolean;
}

/** The answer of the side that accepted. */
export interface PeerWelcome extends PeerIntroduction {
  readonly version: number;
}

/** Sent instead of a welcome; the connection closes after it. */
export interface PeerRefusal {
  readonly code: string;
  readonly message: string;
}

/** Returns the preamble and hello, which are sent first on a new connection. */
export function encodeHello(hello: Hello, spoken: VersionRange = spokenVersions): Uint8Array {
  return openingFrame(PeerKind.hello, hello, spoken);
}

/**
 * Returns the message that a node sends instead of a hello if it does not accept the certificate of the node that it
 * has dialled.
 */
export function encodeObjection(refusal: PeerRefusal, spoken: VersionRange = spokenVersions): Uint8Array {
  return openingFrame(PeerKind.refused, { code: refusal.code, message: refusal.message }, spoken);
}

export function encodePeerWelcome(welcome: PeerWelcome): Uint8Array {
  return mapFrame(PeerKind.welcome, welcome);
}

export function encodeRefused({ code, message }: PeerRefusal): Uint8Array {
  return mapFrame(PeerKind.refused, { code, message });
}

/**
 * Decodes the hello in the whole frame `bytes[start, end)`, which follows the preamble.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeHello(bytes: Uint8Array, start: number, end: number): Hello {
  const fields = decodeMap(bytes, start, end, 'hello');
  return {
    ...introductionOf(fields),
    lane: fields.integer('lane', Lane.messages) as Lane,
    ...(fields.get('succeeds') === true ? { succeeds: true } : {}),
  };
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodePeerWelcome(bytes: Uint8Array, start: number, end: number): PeerWelcome {
  const fields = decodeMap(bytes, start, end, 'welcome');
  return { ...introductionOf(fields), version: fields.integer('version', 255) };
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeRefused(bytes: Uint8Array, start: number, end: number): PeerRefusal {
  const fields = decodeMap(bytes, start, end, 'refused');
  return { code: fields.string('code', 64), message: fields.string('message', 2048) };
}

/** Offset of the hello from the first byte of the connection. */
export const HELLO_OFFSET: number = PREAMBLE_BYTES;

function introductionOf(fields: DecodedMap): PeerIntroduction {
  return {
    clusterId: fields.string('clusterId', 128),
    from: fields.integer('from'),
    to: fields.integer('to'),
    incarnation: fields.string('incarnation', 128),
    clientAddress: fields.string('clientAddress', MAX_ADDRESS_LENGTH),
    maxFrameBytes: fields.integer('maxFrameBytes'),
    features: fields.strings('features'),
    ...(fields.has('peerAddress') ? { peerAddress: fields.string('peerAddress', MAX_ADDRESS_LENGTH) } : {}),
    ...(fields.has('configIndex') ? { configIndex: fields.integer('configIndex') } : {}),
    ...(fields.has('leaseMs') ? { leaseMs: fields.integer('leaseMs', MAX_LEASE_MS) } : {}),
    ...(fields.has('priority') ? { priority: fields.integer('priority', MAX_PRIORITY) } : {}),
    ...(fields.has('timeMs') ? { timeMs: fields.integer('timeMs') } : {}),
  };
}
