import type { status } from '@grpc/grpc-js';
import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import { forRemoteCaller } from '../../util/remote-error.ts';

/** A status code of gRPC. */
export type GrpcStatus = keyof typeof status;

const STATUS_OF: ReadonlyMap<ErrorCode, GrpcStatus> = new Map<ErrorCode, GrpcStatus>([
  ['ABORTED', 'UNAVAILABLE'],
  ['BAD_COMMAND', 'INVALID_ARGUMENT'],
  ['BAD_OPTION', 'INVALID_ARGUMENT'],
  ['BUSY', 'RESOURCE_EXHAUSTED'],
  ['CONFLICT', 'FAILED_PRECONDITION'],
  ['CONNECTION_LOST', 'UNAVAILABLE'],
  ['DISK_FULL', 'RESOURCE_EXHAUSTED'],
  ['MEMORY_FULL', 'RESOURCE_EXHAUSTED'],
  ['LIMIT', 'RESOURCE_EXHAUSTED'],
  ['NO_LEADER', 'UNAVAILABLE'],
  ['OUTCOME_UNKNOWN', 'DEADLINE_EXCEEDED'],
  ['SHUTTING_DOWN', 'UNAVAILABLE'],
  ['TIMEOUT', 'DEADLINE_EXCEEDED'],
  ['TOO_LARGE', 'INVALID_ARGUMENT'],
  ['UNAUTHENTICATED', 'UNAUTHENTICATED'],
  ['UNAUTHORIZED', 'PERMISSION_DENIED'],
  ['UNSUPPORTED', 'FAILED_PRECONDITION'],
]);

/** An error in the form in which it is sent to Dapr. */
export class CallError extends Error {
  override readonly name = 'CallError';
  readonly status: GrpcStatus;
  /** `google.rpc.Status` for `grpc-status-details-bin`, by which Dapr distinguishes a conflict from other errors. */
  readonly statusDetails: Buffer | null;

  constructor(status: GrpcStatus, message: string, statusDetails: Buffer | null = null) {
    super(message);
    this.status = status;
    this.statusDetails = statusDetails;
  }
}

/** The error for an ETag that does not match the entry, or is not a valid ETag. */
export function etagError(kind: 'mismatch' | 'invalid', message: string): CallError {
  const [name, code] =
    kind === 'mismatch' ? (['FAILED_PRECONDITION', 9] as const) : (['INVALID_ARGUMENT', 3] as const);
  const violation = [...field(1, 'etag'), ...field(2, message)];
  const detail = [
    ...field(1, 'type.googleapis.com/google.rpc.BadRequest'),
    ...field(2, Buffer.from(field(1, Buffer.from(violation)))),
  ];
  const details = [0x08, code, ...field(2, message), ...field(3, Buffer.from(detail))];
  return new CallError(name, message, Buffer.from(details));
}

/** Converts any error of a call. The text says whether the operation may have been applied. */
export function toCallError(error: unknown): CallError {
  if (error instanceof CallError) return error;
  const told = CordwoodError.is(error) ? forRemoteCaller(error) : error;
  const { code, message, outcome } = told as Partial<CordwoodError> & Error;
  if (!CordwoodError.is(error) && code === undefined) return new CallError('INTERNAL', message);
  return new CallError(STATUS_OF.get(code!) ?? 'UNKNOWN', `${message} (${code}, ${outcome})`);
}

/** A protobuf field with a length. */
function field(number: number, value: string | Buffer): number[] {
  const bytes = Buffer.from(value as string);
  const length: number[] = [];
  for (let rest = bytes.length; ; rest >>>= 7) {
    length.push(rest > 0x7f ? (rest & 0x7f) | 0x80 : rest);
    if (rest <= 0x7f) return [(number << 3) | 2, ...length, ...bytes];
  }
}
