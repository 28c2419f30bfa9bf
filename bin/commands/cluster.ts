import type { Command } from 'commander';
import { clusterOptions, type ClusterOptions } from '../command-line/cluster-options.ts';
import { integer } from '../command-line/numbers.ts';

/** Runs a command, and resolves to its exit status. */
type Run = (options: ClusterOptions) => Promise<number>;

const showCluster = () => import('../cluster/show-cluster.ts');

/** Adds the commands that look at a running cluster, or give it a single order. */
export function register(program: Command): void {
  const add = (name: string, summary: string, help: string, run: Run): void => {
    clusterOptions(program.command(name).summary(summary).description(help)).action(
      async (options: ClusterOptions) => {
        process.exitCode = await run(options);
      },
    );
  };
  add(
    'status',
    'show the state of every node',
    'Shows the state of every node. Exit status 3 if no node knows a leader.',
    async (options) => (await showCluster()).showStatus(options),
  );
  add(
    'members',
    'list the members of the cluster',
    'Lists the members of the cluster as the leader knows them.',
    async (options) => (await showCluster()).showMembers(options),
  );
  registerTransfer(program);
  registerActivate(program);
  add(
    'explain',
    'show what is wrong with the cluster, and why',
    'Shows why there is no leader, why writes wait, and which nodes lag, as seen by each node that answers. ' +
      'Exit status 1 if any node reports a problem.',
    async (options) => (await showCluster()).explainCluster(options),
  );
  add(
    'reload',
    'make nodes read their certificates and --auth file now',
    'Makes the nodes read their certificates and their --auth file now, which they otherwise do within seconds, and ' +
      'prints the result. Only the nodes in --addr are asked. Exit status 1 if a file cannot be used.',
    async (options) => (await import('../cluster/reload-nodes.ts')).reloadNodes(options),
  );
}

function registerTransfer(program: Command): void {
  const command = program
    .command('transfer')
    .summary('transfer leadership to another node')
    .description(
      'Transfers leadership to the given node, or to the most up-to-date one. Prints the new leader.',
    )
    .argument('[id]', 'number of the new leader', integer('a node id', 1, Number.MAX_SAFE_INTEGER));
  clusterOptions(command).action(async (id: number | undefined, options: ClusterOptions) => {
    const { withAdmin } = await import('../cluster/with-admin.ts');
    const leader = await withAdmin(options, (admin) =>
      admin.transferLeadership(id, { timeoutMs: options.timeout }),
    );
    process.stdout.write(
      options.json === true ? `${JSON.stringify({ leader })}\n` : `node ${leader} leads\n`,
    );
  });
}

function registerActivate(program: Command): void {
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
    const { withAdmin } = await import('../cluster/with-admin.ts');
    const { dryRun, json, timeout: timeoutMs } = options;
    const result = await withAdmin(options, (admin) => admin.activateFeatures({ dryRun, timeoutMs }));
    const text =
      result.activated.length === 0
        ? 'all features are active already'
        : `${dryRun === true ? 'would activate' : 'activated'}: ${result.activated.join(', ')}`;
    process.stdout.write(`${json === true ? JSON.stringify(result) : text}\n`);
  });
}
