import { type ByteWriter, readU16 } from '../byte-writer.ts';
import { beginFrame, endFrame, frameFlags } from './client-frame.ts';
import { type ClusterLabel, decodeClusterIdentity, decodeLabel } from '../cluster-label.ts';
import {
  CLIENT_MAGIC,
  FRAME_HEADER_BYTES,
  Kind,
  MAX_RELEASE_LENGTH,
  MAX_TOKEN_LENGTH,
  PREAMBLE_BYTES,
  spokenVersions,
  Status,
  type VersionRange,
} from '../constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../errors.ts';
import { decodeFields, type DecodedMap, decodeValue, writeValue } from '../msgpack/msgpack.ts';
import { decodeKnownFields } from './request-fields.ts';

/*
 * Frames about the connection itself: preamble, welcome, login, change of leader, error.
 */

/** The leader and its client address. `address` is empty if it is not known yet. */
export interface LeaderHint {
  readonly id: number;
  readonly address: string;
}

/** A member of the cluster and its client address. `address` is empty if the sender does not know it. */
export interface MemberAddress {
  readonly id: number;
  readonly address: string;
}

/** The levels in force, by component: `engine`, `machine`, or the name of a part. One that is not active is absent. */
export type Levels = Readonly<Record<string, number>>;

export interface Welcome extends ClusterLabel {
  /** The protocol version that both sides use from now on. */
  readonly version: number;
  /** The node's release of Cordwood, such as `0.14.0`. Absent: 0.13.0 at the latest. */
  readonly release?: string | undefined;
  /** Set if the node states no identity, although its cluster may have one. Without either field, the node follows a leader and knows of none. */
  readonly awaitsIdentity?: true | undefined;
  /** The ID of the cluster from whose data this one was restored or recovered, if the node was. */
  readonly restoredFrom?: string | undefined;
  readonly nodeId: number;
  readonly leader: LeaderHint | null;
  /** Maximum size of a frame that the node accepts, including the length field. */
  readonly maxFrameBytes: number;
  /** Largest `window` the node accepts. */
  readonly maxWindow: number;
  /** Name of the state machine that the cluster runs. */
  readonly machine?: string | undefined;
  /** Set if the machine has only commands of its own: a request for a map or a lock would mean something else to it. */
  readonly keepsNothing?: boolean | undefined;
  /** The data types in the machine, if they include stacks although its name is not `stack`. */
  readonly keeps?: readonly string[] | undefined;
  /**
   * Whether this connection can log in: `required` if it may do nothing but `ping` before. Absent if the node checks no
   * identities; it then does not know the `login` frame either.
   */
  readonly auth?: 'optional' | 'required' | undefined;
  /** Why a login is required, if the node has rejected the client's certificate. */
  readonly authReason?: string | undefined;
  /** Null until the node knows them, or the client has logged in. */
  readonly levels?: Levels | null | undefined;
  /** Set if a rate applies to the connection. The client should then ask for an `allowance` before it sends requests. */
  readonly limited?: true | undefined;
  /** Set if the node sends `position` frames to a client that asks for them. */
  readonly positions?: true | undefined;
  /** Set if the node reports the progress of uploads to a client that asks for it, with the same ping. */
  readonly progress?: true | undefined;
  /** Set if the node accepts a ping that ends its idle mode. */
  readonly wakes?: true | undefined;
  /** Set if the node accepts commands with the flag `POLL`. */
  readonly polls?: true | undefined;
  /** Set if the node accepts a ping with `ASKS_FOR_DELAY`. */
  readonly delays?: true | undefined;
  /** Every node sets it: it reads ordered commands. */
  readonly ordered?: true | undefined;
  /** Set if the node accepts the frames for direct messages. */
  readonly messages?: true | undefined;
  /** All members of the cluster. Absent before a required login. */
  readonly members?: readonly MemberAddress[] | undefined;
}

/** The result of a successful `login`: the identity under which the node knows the client. */
export interface LoggedIn extends Pick<ClusterLabel, 'clusterIdentity'> {
  readonly name: string;
  readonly rights: readonly string[];
  /** The welcome names no leader to a client that must log in first. */
  readonly leader: LeaderHint | null;
  /** The namespace that the client has chosen or is confined to. */
  readonly namespace?: string | undefined;
  /** As in the welcome. */
  readonly levels?: Levels | null | undefined;
  /** As in the welcome, for the new identity. */
  readonly limited?: true | undefined;
  /** As in the welcome. */
  readonly members?: readonly MemberAddress[] | undefined;
}

/** Writes a frame whose body is one value. */
export function encodeValueFrame(
  out: ByteWriter,
  kind: Kind,
  flags: number,
  requestId: number,
  body: unknown,
): void {
  const frame = beginFrame(out, kind, flags, requestId);
  writeValue(out, body);
  endFrame(out, frame);
}

export function encodeWelcome(out: ByteWriter, welcome: Welcome): void {
  encodeValueFrame(out, Kind.welcome, 0, 0, welcome);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeWelcome(bytes: Uint8Array, start: number, end: number): Welcome {
  const fields = decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'welcome');
  return {
    version: fields.integer('version', 255),
    ...decodeLabel(fields),
    ...(fields.flag('awaitsIdentity') ? { awaitsIdentity: true } : {}),
    ...(fields.has('restoredFrom') ? { restoredFrom: fields.string('restoredFrom') } : {}),
    nodeId: fields.integer('nodeId'),
    leader: leaderOf(fields.fields('leader')),
    maxFrameBytes: fields.integer('maxFrameBytes'),
    maxWindow: fields.integer('maxWindow'),
    ...(fields.has('release') ? { release: fields.string('release', MAX_RELEASE_LENGTH) } : {}),
    ...(fields.has('machine') ? { machine: fields.string('machine') } : {}),
    ...(fields.flag('keepsNothing') ? { keepsNothing: true } : {}),
    ...(fields.has('keeps') ? { keeps: fields.strings('keeps') } : {}),
    ...(fields.has('auth') ? { auth: fields.string('auth') === 'required' ? 'required' : 'optional' } : {}),
    ...(fields.has('authReason') ? { authReason: fields.string('authReason') } : {}),
    ...levelsOf(fields),
    ...(fields.flag('limited') ? { limited: true } : {}),
    ...(fields.flag('positions') ? { positions: true } : {}),
    ...(fields.flag('progress') ? { progress: true } : {}),
    ...(fields.flag('wakes') ? { wakes: true } : {}),
    ...(fields.flag('polls') ? { polls: true } : {}),
    ...(fields.flag('delays') ? { delays: true } : {}),
    ...(fields.flag('ordered') ? { ordered: true } : {}),
    ...(fields.flag('messages') ? { messages: true } : {}),
    ...membersOf(fields),
  };
}

/** Writes the frame with which a client logs in, chooses a namespace, or both. */
export function encodeLogin(
  out: ByteWriter,
  requestId: number,
  token: string | undefined,
  namespace?: string,
): void {
  encodeValueFrame(out, Kind.login, 0, requestId, { token, namespace });
}

/**
 * Returns the fields of a `login` frame, which has at least one of them.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeLoginFields(
  bytes: Uint8Array,
  start: number,
  end: number,
): { token?: string; namespace?: string } {
  const fields = decodeKnownFields(bytes, start + FRAME_HEADER_BYTES, end, 'login', ['token', 'namespace']);
  const chosen = fields.has('namespace') ? { namespace: fields.string('namespace', MAX_TOKEN_LENGTH) } : null;
  return chosen !== null && !fields.has('token')
    ? chosen
    : { ...chosen, token: fields.string('token', MAX_TOKEN_LENGTH) };
}

/** Writes the answer to a `login` that succeeded. */
export function encodeLoggedIn(out: ByteWriter, requestId: number, login: LoggedIn): void {
  encodeValueFrame(out, Kind.response, Status.ok, requestId, login);
}

/**
 * Decodes the answer to a `login`, if its status is `ok`.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeLoggedIn(bytes: Uint8Array, start: number, end: number): LoggedIn {
  const fields = decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'login');
  return {
    name: fields.string('name'),
    rights: fields.strings('rights'),
    ...decodeClusterIdentity(fields),
    leader: leaderOf(fields.fields('leader')),
    ...(fields.has('namespace') ? { namespace: fields.string('namespace') } : {}),
    ...levelsOf(fields),
    ...(fields.flag('limited') ? { limited: true } : {}),
    ...membersOf(fields),
  };
}

/** Writes the frame that says what has changed since the welcome: the leader, the levels in force, the members, or the identity. */
export function encodeLeader(
  out: ByteWriter,
  leader: LeaderHint | null,
  levels?: Levels | null,
  members?: readonly MemberAddress[],
  clusterIdentity?: string,
): void {
  encodeValueFrame(out, Kind.leader, 0, 0, { leader, levels, members, clusterIdentity });
}

/**
 * Returns the cluster's identity in a `leader` frame, as in the welcome.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeIdentityOfLeader(bytes: Uint8Array, start: number, end: number): string | undefined {
  return decodeClusterIdentity(decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'leader'))
    .clusterIdentity;
}

/**
 * Returns the members in a `leader` frame, as in the welcome.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeMembers(bytes: Uint8Array, start: number, end: number): Welcome['members'] {
  return membersOf(decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'leader')).members;
}

/**
 * Returns the levels in a `leader` frame, as in the welcome.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeLevels(bytes: Uint8Array, start: number, end: number): Welcome['levels'] {
  return levelsOf(decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'leader')).levels;
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeLeader(bytes: Uint8Array, start: number, end: number): LeaderHint | null {
  return leaderOf(decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'leader').fields('leader'));
}

/** What has changed for one connection, because the node has read its `--auth` file again. */
export interface Notice {
  /** A rate applies from now on: see `Welcome.limited`. */
  readonly limited?: boolean;
  /** The login is no longer valid. The node reads no further requests, and closes after the answers that are due. */
  readonly revoked?: boolean;
  /** How many bytes the node has read from this connection, after the preamble. */
  readonly received?: number;
  /** Those bytes end within a frame. */
  readonly incomplete?: boolean;
}

export function encodeNotice(out: ByteWriter, notice: Notice): void {
  encodeValueFrame(out, Kind.notice, 0, 0, notice);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeNotice(bytes: Uint8Array, start: number, end: number): Notice {
  const fields = decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'notice');
  return {
    limited: fields.flag('limited'),
    revoked: fields.flag('revoked'),
    ...(fields.has('received') && {
      received: fields.integer('received', Number.MAX_SAFE_INTEGER),
      incomplete: fields.flag('incomplete'),
    }),
  };
}

/** Body of error frames and of responses with an error status. */
export interface ErrorBody {
  readonly code: string;
  readonly message: string;
  /** Set if the refusal is the command's recorded answer, so that no copy of it has run or will. */
  readonly recorded?: true;
  /** Set if the refusal concerns only this request, so that the client need not delay others. */
  readonly alone?: true;
}

/** Writes an error frame, the last frame before a node closes a connection. */
export function encodeError(out: ByteWriter, code: string, message: string): void {
  encodeValueFrame(out, Kind.error, 0, 0, { code, message });
}

/**
 * Decodes code and message of an error frame, or of a response whose status is an error. The body may be a map {code,
 * message}, just a text, or nothing. Never throws.
 */
export function decodeErrorBody(bytes: Uint8Array, start: number, end: number): ErrorBody {
  const isResponse = bytes[start + 4] === Kind.response;
  const code = (isResponse ? errorCodeOfStatus(frameFlags(bytes, start)) : undefined) ?? 'PROTOCOL_ERROR';
  const at = start + FRAME_HEADER_BYTES;
  if (end <= at || (end === at + 1 && bytes[at] === 0xc0)) return { code, message: '' };
  try {
    const value = decodeValue(bytes, at, end);
    if (typeof value === 'string') return { code, message: value };
    const fields = decodeFields(bytes, at, end, 'error');
    return {
      code: fields.string('code', 64),
      message: fields.string('message', 4096),
      ...(fields.get('recorded') === true && { recorded: true }),
      ...(fields.get('alone') === true && { alone: true }),
    };
  } catch {
    return { code, message: 'the node sent an error response that cannot be decoded' };
  }
}

/** Returns the eight bytes that a client sends first. */
export function encodePreamble(
  magic: Uint8Array = CLIENT_MAGIC,
  minVersion: number = spokenVersions.lowest,
  maxVersion: number = spokenVersions.highest,
): Uint8Array {
  const bytes = new Uint8Array(PREAMBLE_BYTES);
  bytes.set(magic);
  bytes[4] = minVersion;
  bytes[5] = maxVersion;
  return bytes;
}

/**
 * Returns the highest version that both the sender of the preamble at `at` and this side support.
 *
 * @throws CordwoodError `PROTOCOL_ERROR` if it is not a preamble, `INCOMPATIBLE_VERSION` if there is no such version
 */
export function negotiateVersion(
  bytes: Uint8Array,
  at: number,
  magic: Uint8Array = CLIENT_MAGIC,
  spoken: VersionRange = spokenVersions,
): number {
  for (let i = 0; i < 4; i++) {
    if (bytes[at + i] !== magic[i])
      throw new CordwoodError('PROTOCOL_ERROR', 'the first bytes are not a Cordwood preamble');
  }
  const min = bytes[at + 4]!;
  const max = bytes[at + 5]!;
  if (min === 0 || min > max || readU16(bytes, at + 6) !== 0) {
    throw new CordwoodError('PROTOCOL_ERROR', 'the preamble is malformed');
  }
  if (min > spoken.highest || max < spoken.lowest) {
    throw new CordwoodError(
      'INCOMPATIBLE_VERSION',
      `this node speaks ${rangeText(spoken.lowest, spoken.highest)}, the other side ${rangeText(min, max)}`,
    );
  }
  return Math.min(max, spoken.highest);
}

function rangeText(lowest: number, highest: number): string {
  return lowest === highest ? `version ${lowest}` : `versions ${lowest} to ${highest}`;
}

function levelsOf(fields: DecodedMap): Pick<Welcome, 'levels'> {
  const told = fields.get('levels');
  if (told === undefined) return {};
  const levels = fields.fields('levels');
  return {
    levels: levels && Object.fromEntries(Object.keys(told!).map((name) => [name, levels.integer(name)])),
  };
}

function membersOf(fields: DecodedMap): Pick<Welcome, 'members'> {
  // The frame's size limits the list. A limit of its own would lock this client out of a larger cluster.
  return fields.has('members') ? { members: fields.list('members', Infinity).map(memberOf) } : {};
}

function leaderOf(fields: DecodedMap | null): LeaderHint | null {
  return fields === null ? null : memberOf(fields);
}

function memberOf(fields: DecodedMap): MemberAddress {
  return { id: fields.integer('id'), address: fields.string('address') };
}
