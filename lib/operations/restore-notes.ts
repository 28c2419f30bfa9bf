import { encodeValue } from '../../protocol/msgpack/msgpack.ts';

/** The map in which restores remember what they have done to a namespace. */
export const NOTES_MAP = 'cordwood:restore:notes';
/** Followed by `<kind>/<name>`: a queue that ran until a restore, and that `cordwood resume` lets run again. */
export const PAUSED_PREFIX = 'paused/';

/** `MapOp.put`, which the data types that have queues cannot import. */
const PUT = 20;

/** Returns the command that notes a pause. Replicas apply it, so it must never change. */
export function pauseNote(kind: string, name: string): Uint8Array {
  return encodeValue([PUT, NOTES_MAP, `${PAUSED_PREFIX}${kind}/${name}`, true]);
}
