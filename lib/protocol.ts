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
 * @module cordwood/protocol
 */
import { Limits as WireLimits } from '../protocol/constants.ts';
import { MAX_STACK_NAME_BYTES } from './data/stacks/operations.ts';

export { type Address, type AddressDefaults, formatAddress, parseAddress } from '../protocol/address.ts';
export { ByteWriter } from '../protocol/byte-writer.ts';
export { Kind, PROTOCOL_VERSION, ReadLevel, Status } from '../protocol/constants.ts';
export {
  CordwoodError,
  type CordwoodErrorOptions,
  type ErrorCode,
  ErrorCodes,
  errorCodeOfStatus,
  type Outcome,
} from '../protocol/errors.ts';
export { CounterOp } from './data/counters/operations.ts';
export { LockOp } from './data/locks/operations.ts';
export { MapOp } from './data/maps/operations.ts';
export { QueueOp } from './data/queues/operations.ts';
export { StackOp } from './data/stacks/operations.ts';
export { decodeValue, encodeValue, writeValue } from '../protocol/msgpack/msgpack.ts';
export { skipValue } from '../protocol/msgpack/msgpack-scan.ts';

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
