import path from 'node:path';
import { bootstrapOf } from '../../lib/node/options/options.ts';
import { mergedBeginning } from '../../lib/node/merged/salvage-merged.ts';
import { openBackup } from './describe-backup.ts';
import { ExitCode } from '../support/options/exit-codes.ts';
import { type NewClusterOptions, planCluster, writeCluster } from './new-cluster.ts';

/** `cordwood restore FILE`. Resolves to the exit status. */
export async function restore(given: string, options: NewClusterOptions): Promise<number> {
  const { backup } = await openBackup(path.resolve(given));
  try {
    const { index, term } = backup.meta;
    const { clusterId, machine } = backup.origin;
    const cluster = planCluster(options, ['restore', clusterId, String(index), backup.digest]);
    // The configuration in the backup names nodes of the old cluster, so the new one begins with its own.
    const { features } = backup.meta.config;
    const config = { ...bootstrapOf(cluster.members), ...(features === undefined ? {} : { features }) };
    const beginning = {
      hardState: { term, vote: 0 },
      snapshot: { meta: { index, term, config, configIndex: index }, content: () => backup.content() },
      entries: () => [],
      merged: backup.mergedBytes === 0 ? null : mergedBeginning(() => backup.mergedContent()),
    };
    const origin = `a backup of cluster ${clusterId} at entry ${index}`;
    await writeCluster(cluster, { origin, machine, features, beginning }, options);
    return ExitCode.ok;
  } finally {
    backup.close();
  }
}
