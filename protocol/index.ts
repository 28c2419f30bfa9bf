/**
 * The wire protocol, for programs that speak it themselves. PROTOCOL.md and the pages beside it describe it.
 *
 * These exports are stable and intended for users:
 * - values: `encodeValue`, `decodeValue`, `writeValue`, `skipValue`, `ByteWriter`;
 * - numbers of the protocol: `Kind`, `Status`, `ReadLevel`, `StackOp`, `MapOp`, `LockOp`, `CounterOp`, `QueueOp`, `Limits`,
 *   `PROTOCOL_VERSION`;
 * - errors: `CordwoodError`, `ErrorCodes`, `errorCodeOfStatus`;
 * - addresses: `parseAddress`, `formatAddress`.
 *
 * Everything else (frame encoders and decoders, readers of header fields, `FrameSplitter`, the numbers of peer
 * connections) is for this package's own use. It stays exported because existing programs may use it, but new programs
 * should not: these functions may not support new features of the protocol. Use PROTOCOL.md and its test vectors
 * instead.
 *
 * @module cordwood/protocol
 */
import { Limits as WireLimits } from './constants.ts';
import { MAX_STACK_NAME_BYTES } from '../lib/data/stacks/operations.ts';

export { type Address, type AddressDefaults, formatAddress, parseAddress } from './address.ts';
export { ByteWriter, readU16, readU32, readU64, writeU32, writeU64 } from './byte-writer.ts';
export {
  beginFrame,
  beginWrite,
  checkReadFrame,
  checkWriteFrame,
  decodeErrorBody,
  decodeLeader,
  decodeWelcome,
  encodeAdminRequest,
  encodeBoundedQuery,
  encodeCloseSession,
  encodeCommand,
  encodeError,
  encodeErrorResponse,
  encodeKeepAlive,
  encodeKeyedCommand,
  encodeLeader,
  encodeOpenSession,
  encodePing,
  encodePreamble,
  encodeQuery,
  encodeResponse,
  encodeStatusRequest,
  encodeWelcome,
  endFrame,
  type ErrorBody,
  frameFlags,
  frameKind,
  frameRequestId,
  isWriteKind,
  type LeaderHint,
  type MemberAddress,
  negotiateVersion,
  type OpenSessionOptions,
  type Levels,
  type Welcome,
  frameSeq,
  frameSession,
  frameWindow,
} from './client/client-codec.ts';
export {
  CLIENT_MAGIC,
  FRAME_HEADER_BYTES,
  Kind,
  Lane,
  PEER_HEADER_BYTES,
  PEER_MAGIC,
  PeerKind,
  PREAMBLE_BYTES,
  PROTOCOL_VERSION,
  spokenVersions,
  type VersionRange,
  ReadLevel,
  RECORD_HEADER_BYTES,
  SnapshotStatus,
  Status,
  WRITE_HEADER_BYTES,
} from './constants.ts';
export {
  CordwoodError,
  type CordwoodErrorOptions,
  type ErrorCode,
  ErrorCodes,
  errorCodeOfStatus,
  type Outcome,
} from './errors.ts';
export { type ConsumeRun, FrameSplitter, nextFrameEnd, type SplitterOptions } from './frame-splitter.ts';
export { CounterOp } from '../lib/data/counters/operations.ts';
export { LockOp } from '../lib/data/locks/operations.ts';
export { MapOp } from '../lib/data/maps/operations.ts';
export { QueueOp } from '../lib/data/queues/operations.ts';
export { StackOp } from '../lib/data/stacks/operations.ts';
export { decodeValue, encodeValue, writeValue } from './msgpack/msgpack.ts';
export { skipValue } from './msgpack/msgpack-scan.ts';

/** Limits that are part of the protocol, including those of the state machines. Sizes in bytes. */
export const Limits: {
  readonly maxFrameBytes: 4_194_304;
  readonly maxIdempotencyKeyBytes: 255;
  readonly maxSessionWindow: 65_536;
  readonly maxValueDepth: 64;
  readonly maxStackNameBytes: 1024;
} = {
  ...WireLimits,
  maxStackNameBytes: MAX_STACK_NAME_BYTES,
};
