import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeCloseSession } from '../../../../protocol/client/client-codec.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { MemoryGuard } from '../../4-serve-requests/shortage/memory-guard.ts';
import type { Admission } from '../../4-serve-requests/writes/admission.ts';

/** Sessions are left alone until they take this share of the memory limit. */
const SESSION_SHARE = 1 / 64;
/** A client whose answer was lost has this many election timeouts to ask again. */
const IDLE_FOR = 10;
const MAX_AT_ONCE = 10_000;

export interface SessionReaperDeps extends Pick<
  CommonDeps,
  'core' | 'state' | 'clock' | 'electionTimeoutMs'
> {
  readonly memory: Pick<MemoryGuard, 'isShort' | 'status'>;
  readonly admission: Pick<Admission, 'submit'>;
}

/**
 * Ends the least recently used sessions when memory is short. Clients that die leave their sessions behind for an hour, and
 * nobody could remove those. Replicas must agree on which sessions exist, whatever their memory, so the leader closes them
 * through the log, as their clients would. A client that is still there opens a new one.
 */
export function reapSessions({
  admission,
  clock,
  core,
  electionTimeoutMs,
  memory,
  state,
}: SessionReaperDeps): void {
  if (core.role !== 'leader' || !memory.isShort || memory.status === undefined) return;
  const idleSinceMs = clock.read() - IDLE_FOR * electionTimeoutMs;
  const ids = state.idleSessions(SESSION_SHARE * memory.status.limitBytes, idleSinceMs, MAX_AT_ONCE);
  if (ids.length === 0) return;
  const frames = new ByteWriter(1024);
  for (const id of ids) encodeCloseSession(frames, 0, id);
  const out = new ByteWriter(1024);
  admission.submit(frames.buffer, 0, frames.position, { out, flush: () => out.clear() });
}
