import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import type { OperationRequest } from '../../operations/operation-request.ts';
import { type RunOptions, runOperation } from '../../operations/run-operation.ts';
import { Queues } from './operations.ts';

/** Nodes of earlier versions cannot find a job, and some users may not. Their commands work as they did. */
const CANNOT_TELL = new Set(['NOT_FOUND', 'UNSUPPORTED', 'UNAUTHORIZED', 'BAD_COMMAND', 'BAD_OPTION']);

/**
 * Beside `--group` and `--reason`, `--key` looks like a filter, but it is an idempotency key. `queue discard mail --key ann`
 * would remove the failed jobs of everybody. `retry` and `promote` lose nothing, and keep working for scripts that mean it.
 */
export async function mistakenKey(
  client: Client,
  { operation, fields: { name, id } }: OperationRequest,
  key: string,
  call: RunOptions,
): Promise<string | null> {
  if (operation.name !== 'discard' || id !== undefined) return null;
  const asked = { operation: Queues.find, fields: { name, key, limit: 1 } };
  const found = await runOperation(client, asked, call).catch((error: unknown) => {
    if (CordwoodError.is(error) && CANNOT_TELL.has(error.code)) return null;
    throw error;
  });
  const job = (found?.['jobs'] as Result[] | undefined)?.[0];
  if (job === undefined) return null;
  return (
    '--key is an idempotency key and does not select a job. To discard the job that has this ' +
    `key, give its id, ${job['id'] as number}; otherwise use --idempotency-key`
  );
}
