import type { Client } from '../../lib/client/index.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Workload } from './workload.ts';

/**
 * Rejects unless everything that a workload needs is already active. The first command for an inactive feature would
 * finalize a pending upgrade, after which the cluster could not be rolled back. This function sends no command.
 */
export async function checkFeatures(
  client: Client,
  { dataType, part }: Workload['requires'],
  namespace: string | undefined,
  timeoutMs: number,
): Promise<void> {
  const unsupported = client.whyNot(dataType);
  if (unsupported !== null) throw unsupported;
  const calls = client.partCalls;
  await calls.whenLevelsKnown(timeoutMs);
  if (calls.level('engine') === 0)
    throw new CordwoodError(
      'NO_LEADER',
      'the benchmark did not start because the cluster has not reported its active features; check that it has a leader',
    );
  if (part !== undefined && calls.level(part[0]) < part[1])
    throw inactive(`this workload needs a feature of ${dataType}`);
  if (calls.level('namespace') > 0 || client.whyNot('namespaces') !== null) return;
  if ((namespace ?? 'default') !== 'default' || (await mayBeConfined(client, timeoutMs)))
    throw inactive('this client may be using a namespace, which is a feature');
}

/** A client is not told whether its token confines it to a namespace, but only unconfined clients may call `explain`. */
async function mayBeConfined(client: Client, timeoutMs: number): Promise<boolean> {
  try {
    await client.admin.explain({ timeoutMs });
    return false;
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'UNAUTHORIZED') return true;
    throw error;
  }
}

function inactive(reason: string): CordwoodError {
  return new CordwoodError(
    'UNSUPPORTED',
    `${reason} that the cluster has not activated. The benchmark did not start, because it would finalize the upgrade. ` +
      'When you no longer need to roll back, run cordwood activate and retry',
  );
}
