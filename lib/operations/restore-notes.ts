import { encodeValue } from '../../protocol/msgpack/msgpack.ts';

/** The map in which restores remember what they have done to a namespace. */
export const NOTES_MAP = 'cordwood:restore:notes';
/** Followed by `<kind>/<name>`: a queue that ran until a restore, and that `cordwood resume` lets run again. */
export const PAUSED_PREFIX = 'paused/';

/** `MapOp.put`, which the data types that have queues cannot import. */
const PUT = 20;

/** The value of a note whose queue can tell the restore's pause from a later one. At earlier levels, the value is `true`. */
export const MARKED_PAUSE = 'marked';

/** Returns the command that notes a pause. Replicas apply it, so it must never change. */
export function pauseNote(kind: string, name: string, isMarked: boolean): Uint8Array {
  return encodeValue([PUT, NOTES_MAP, `${PAUSED_PREFIX}${kind}/${name}`, isMarked ? MARKED_PAUSE : true]);
}
