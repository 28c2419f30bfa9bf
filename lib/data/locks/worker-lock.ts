/**
 * The source of a regular expression for the ID of a stack's worker. No common generator of IDs has this form, so a name that a
 * program has chosen is not mistaken for a worker's.
 */
export const WORKER_ID_PATTERN = 'w-[0-9a-f]{24}';

const WORKER_LOCK = new RegExp(`/workers/${WORKER_ID_PATTERN}$`);

/** Whether a lock has the name under which a stack's worker shows that it is alive. */
export function isWorkerLock(name: string): boolean {
  return WORKER_LOCK.test(name);
}
