import type { Command } from 'commander';
import { clusterOptions, type ClusterOptions } from '../support/options/cluster-options.ts';

export function register(program: Command): void {
  const command = program
    .command('activate')
    .summary('end an upgrade: activate all features of the new version')
    .description(
      'Activates all features of the version that the nodes run, so that their first use also works while a node is ' +
        'down. All nodes must be up. After that, no node can go back to a version without these features. A new ' +
        'cluster does this by itself.',
    )
    .option('--dry-run', 'show what would be activated, and change nothing');
  clusterOptions(command).action(async (options: ClusterOptions & { readonly dryRun?: boolean }) => {
    const { withAdmin } = await import('../support/cluster/with-admin.ts');
    const { dryRun, json, timeout: timeoutMs } = options;
    const result = await withAdmin(options, (admin) => admin.activateFeatures({ dryRun, timeoutMs }));
    const text =
      result.activated.length === 0
        ? 'all features are active already'
        : `${dryRun === true ? 'would activate' : 'activated'}: ${result.activated.join(', ')}`;
    process.stdout.write(`${json === true ? JSON.stringify(result) : text}\n`);
  });
}
