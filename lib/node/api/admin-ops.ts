import { FRAME_HEADER_BYTES, type Right } from '../../../protocol/constants.ts';
import { decodeFields } from '../../../protocol/msgpack/msgpack.ts';

interface AdminOp {
  /** The right that a client needs for the operation. */
  readonly right: Right;
  /** The fields that the request may have. */
  readonly fields: readonly string[];
  /** Any node answers the request by itself. */
  readonly isLocal?: boolean;
  /** The request is part of an ordinary command and administers nothing. */
  readonly isRoutine?: boolean;
}

const OF_CHANGES = ['op', 'dryRun', 'force', 'expectedConfigIndex', 'timeoutMs'];

/** The operations of `admin` frames, by the `op` in their body. */
export const adminOps: ReadonlyMap<string, AdminOp> = new Map<string, AdminOp>([
  ['members', { right: 'read', fields: ['op'], isLocal: true }],
  ['explain', { right: 'read', fields: ['op'], isLocal: true }],
  [
    'waitToTake',
    {
      right: 'write',
      fields: ['op', 'command', 'waitMs', 'waitedMs', 'ticket', 'key'],
      isRoutine: true,
    },
  ],
  ['stopWaiting', { right: 'write', fields: ['op', 'ticket'], isRoutine: true }],
  ['mergedDrop', { right: 'write', fields: ['op', 'kind', 'name'] }],
  ['transfer', { right: 'admin', fields: ['op', 'target', 'timeoutMs'] }],
  ['activate', { right: 'admin', fields: ['op', 'dryRun', 'timeoutMs'] }],
  ['set', { right: 'admin', fields: [...OF_CHANGES, 'voters', 'learners', 'members', 'copies', 'zones'] }],
  ['add', { right: 'admin', fields: [...OF_CHANGES, 'id', 'address', 'learner', 'zone'] }],
  ['promote', { right: 'admin', fields: [...OF_CHANGES, 'id'] }],
  ['replace', { right: 'admin', fields: [...OF_CHANGES, 'id', 'by', 'address'] }],
  ['remove', { right: 'admin', fields: [...OF_CHANGES, 'id'] }],
]);

/** Returns the `op` of the admin frame `bytes[start, end)`; empty if it has none. */
export function adminOpOf(bytes: Uint8Array, start: number, end: number): string {
  try {
    return decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'admin').string('op', 32);
  } catch {
    return '';
  }
}

/** Returns the right that a request needs. Unknown operations need the right to do everything. */
export function rightOfAdminOp(op: string): Right {
  return adminOps.get(op)?.right ?? 'admin';
}
