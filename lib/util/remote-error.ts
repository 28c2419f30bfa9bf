import { CordwoodError } from '../../protocol/errors.ts';

/**
 * Returns an error as a caller in another process must see it. To that caller, `CLOSED` would mean that it has closed its
 * own client. Here it means that the server has closed its client or its log, so the caller should use another node.
 *
 * The code changes only on the way out: code within the server retries after `SHUTTING_DOWN`, and must stop at `CLOSED`.
 */
export function forRemoteCaller(error: CordwoodError): CordwoodError {
  if (error.code !== 'CLOSED') return error;
  const { outcome } = error;
  const message =
    outcome === 'unknown'
      ? 'this node is stopping, and the request may have run: check its effect, or repeat it with the same idempotency key at another node'
      : 'this node is stopping, and the request did not run: send it to another node';
  return new CordwoodError('SHUTTING_DOWN', message, { outcome, cause: error });
}
