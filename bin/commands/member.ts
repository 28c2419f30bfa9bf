import type { Command } from 'commander';
import type { ChangeCallOptions, ClusterAdmin, MemberPlace } from '../../lib/client.ts';
import type { ChangeResult } from '../../lib/node/4-serve-requests/members/membership-change.ts';
import { oneLine } from '../../lib/util/text.ts';
import { MAX_MEMBERS } from '../../protocol/constants.ts';
import { memberAddress, peerAddress } from '../../lib/command-line/addresses.ts';
import { whileConnected } from '../../lib/command-line/with-client.ts';
import { clusterOptions, type ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { printError, printLine } from '../../lib/command-line/print.ts';
import { assertOneCluster } from '../cluster/find-nodes.ts';

/** Parses a list of node ids such as `1,2,4`, for commander. */
const ids = (text: string): number[] => text.split(',').map((part) => nodeId(part.trim()));
const nodeId = integer('a node id', 1, Number.MAX_SAFE_INTEGER);
const copies = (text: string): number | 'majority' =>
  text === 'majority' ? text : integer('--copies', 1, MAX_MEMBERS, '"majority" or ')(text);

/** Parses zones such as `1=a,2=b`, for commander. */
const zonesOf = (text: string, earlier: MemberPlace[] = []): MemberPlace[] => [
  ...earlier,
  ...text.split(',').map((part) => {
    const [id = '', zone = '', ...rest] = part.trim().split('=');
    if (zone === '' || rest.length > 0) throw new UsageError(`--zone must be like 1=a,2=b, not "${text}"`);
    return { id: nodeId(id), zone };
  }),
];

interface AddOptions extends ChangeCommandOptions {
  readonly learner?: boolean;
  readonly zone?: string;
}

interface SetOptions extends ChangeCommandOptions {
  readonly voters?: number[];
  readonly learners?: number[];
  readonly copies?: number | 'majority';
  readonly zones?: number;
  readonly zone?: MemberPlace[];
}

/** Adds the commands that change the members, the leader or the features of a running cluster. */
export function register(program: Command): void {
  registerMember(program);
  registerTransfer(program);
  registerActivate(program);
}

function registerMember(program: Command): void {
  const member = program
    .command('member')
    .summary('add, promote, replace or remove members of the cluster')
    .description(
      'Changes the members of the cluster. Every change is planned and checked first; --dry-run shows the plan ' +
        'and changes nothing. It is safe to repeat a command: steps that are already done are skipped.',
    );
  changes(
    member
      .command('add')
      .summary('add a node')
      .description(
        'Adds a node that was started with --join: first as a learner and, once it has caught up, as a voter.',
      )
      .argument('<id>', 'node ID; it must never have been used in this cluster', nodeId)
      .argument('<host:port>', 'peer address of the new node')
      .option('--learner', 'keep the node a learner: it stores all data but does not vote')
      .option('--zone <name>', 'failure domain, such as a rack or a data center'),
  ).action(async (id: number, address: string, options: AddOptions) => {
    const { learner, zone } = options;
    const member = { id, address: peerAddress(address, 'host:port'), learner, zone };
    await changeMembers(options, (admin, call) => admin.add(member, call));
  });
  changes(
    member
      .command('promote')
      .summary('turn a learner into a voter')
      .description('Turns a learner into a voter once it has caught up.')
      .argument('<id>', 'node ID', nodeId),
  ).action((id: number, options: ChangeCommandOptions) =>
    changeMembers(options, (admin, call) => admin.promote(id, call)),
  );
  changes(
    member
      .command('remove')
      .summary('remove a member permanently')
      .description('Removes a member permanently. Its ID cannot be used again.')
      .argument('<id>', 'node ID', nodeId),
  ).action((id: number, options: ChangeCommandOptions) =>
    changeMembers(options, (admin, call) => admin.remove(id, call), `node ${id} is not a member`),
  );
  changes(
    member
      .command('replace')
      .summary('replace a member with a new node')
      .description(
        'Replaces a member, such as one that has lost its data, with a new node. The ' +
          'new node first catches up as a learner. The old ID cannot be used again.',
      )
      .argument('<old>', 'ID of the member to replace', nodeId)
      .argument('[new]', 'ID of the new node (default: the only one that waits to be added)', nodeId)
      .argument(
        '[host:port]',
        'peer address of the new node, unless the node is already waiting to be added',
      ),
  ).action(
    async (old: number, by: number | undefined, at: string | undefined, options: ChangeCommandOptions) => {
      const address = at === undefined ? undefined : peerAddress(at, 'host:port');
      await changeMembers(options, (admin, call) => admin.replace(old, { by, address }, call));
    },
  );
  changes(
    member
      .command('set')
      .summary('replace the voters, or set quorums')
      .description(
        'Replaces the list of members in one change, or sets the write quorum. ' +
          'With --voters, voters that are not listed are removed permanently; with --learners, so are learners.',
      )
      .argument('[id=host:port...]', 'addresses of nodes that are not yet members, or that have moved')
      .option('--voters <ids>', 'IDs of the voters: 1,2,4', ids)
      .option('--learners <ids>', 'IDs of the learners (default: the present learners stay)', ids)
      .option(
        '--copies <n>',
        'number of voters that must have a write on disk before it is committed, or "majority"',
        copies,
      )
      .option(
        '--zones <n>',
        'number of zones that must have a write on disk before it is committed',
        integer('--zones', 1, MAX_MEMBERS),
      )
      .option('--zone <id=name,...>', 'zones of members: 1=a,2=b', zonesOf),
  ).action(async (given: string[], options: SetOptions) => {
    const { voters, learners, copies, zones, zone = [] } = options;
    const isQuorum = copies !== undefined || zones !== undefined || zone.length > 0;
    if (voters === undefined && (!isQuorum || given.length > 0 || learners !== undefined))
      throw new UsageError('--voters is missing: specify the IDs of all voters, such as --voters 1,2,4');
    const moved = given.map(memberAddress);
    const members = [
      ...moved.map((one) => ({ ...one, ...zone.find(({ id }) => id === one.id) })),
      ...zone.filter(({ id }) => !moved.some((one) => one.id === id)),
    ];
    const roles = voters === undefined ? {} : { voters, learners };
    await changeMembers(options, (admin, call) => admin.set({ ...roles, members, copies, zones }, call));
  });
}

function changes(command: Command): Command {
  return clusterOptions(command, 60_000)
    .option('--dry-run', 'check and show the plan, but change nothing')
    .option(
      '--force',
      'proceed even if too few voters would be alive or have disk space, or if a moved member does not answer',
    )
    .option(
      '--if-index <n>',
      "make the change only if the cluster's configIndex still has this value (see cordwood members --json)",
      integer('--if-index', 0, Number.MAX_SAFE_INTEGER),
    );
}

function registerTransfer(program: Command): void {
  const command = program
    .command('transfer')
    .summary('transfer leadership to another node')
    .description(
      'Transfers leadership to the given node, or to the best available voter. Prints the new leader.',
    )
    .argument('[id]', 'ID of the new leader', nodeId);
  clusterOptions(command).action(async (id: number | undefined, options: ClusterOptions) => {
    const leader = await withAdmin(options, (admin) =>
      admin.transferLeadershipTo(id, { timeoutMs: options.timeout }),
    );
    printLine(options.json === true ? JSON.stringify({ leader }) : `node ${leader} leads`);
  });
}

function registerActivate(program: Command): void {
  const command = program
    .command('activate')
    .summary('finalize an upgrade: activate all features of the new version')
    .description(
      'Activates all features of the version that the nodes run, so that their first use also works ' +
        'while a node is down. All nodes must be up. After activation, no node can be rolled back to ' +
        'a version without these features. A new cluster activates its features automatically.',
    )
    .option('--dry-run', 'show what would be activated, and change nothing');
  clusterOptions(command).action(async (options: ChangeCommandOptions) => {
    const { dryRun, json, timeout: timeoutMs } = options;
    const result = await withAdmin(options, (admin) => admin.activateFeatures({ dryRun, timeoutMs }));
    const text =
      result.activated.length === 0
        ? 'all features are active already'
        : `${dryRun === true ? 'would activate' : 'activated'}: ${result.activated.join(', ')}`;
    printLine(json === true ? JSON.stringify(result) : text);
  });
}

/** Options of every command that changes the cluster. */
interface ChangeCommandOptions extends ClusterOptions {
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly ifIndex?: number;
}

/** Connects, runs `work`, and closes the connection in any case. */
export async function withAdmin<T>(
  options: ClusterOptions,
  work: (admin: ClusterAdmin) => Promise<T>,
): Promise<T> {
  await assertOneCluster(options);
  return whileConnected(options, (client) => work(client.admin), {
    connectTimeoutMs: Math.min(options.timeout, 5_000),
    session: false,
    // Any node forwards the request. If the client switched to the leader, it would give up the connection on which the
    // answer arrives.
    preferLeader: false,
  });
}

/**
 * Executes one change and prints the result.
 *
 * @param unchanged why there was nothing to do, if that is so; the message reveals a mistyped number
 */
async function changeMembers(
  options: ChangeCommandOptions,
  change: (admin: ClusterAdmin, call: ChangeCallOptions) => Promise<ChangeResult>,
  unchanged = 'the members are as requested',
): Promise<void> {
  const { timeout: timeoutMs, dryRun, force, ifIndex: expectedConfigIndex } = options;
  const result = await withAdmin(options, (admin) =>
    change(admin, { timeoutMs, dryRun, force, expectedConfigIndex }),
  );
  if (options.json === true) {
    printLine(JSON.stringify(result));
    return;
  }
  for (const warning of result.plan.warnings) printError(`warning: ${warning}`);
  if (!result.changed) {
    // This need not mean that somebody else made the change. A leader that was lost before it answered may have made
    // it, and the client then asked the next leader. So the message must show the current members.
    printLine(`nothing to do: ${unchanged}. ${members(result)}`);
    return;
  }
  for (const [i, step] of result.plan.steps.entries()) printLine(`${i + 1}. ${oneLine(step)}`);
  printLine(result.done ? `done. ${members(result)}` : 'nothing was changed (--dry-run)');
}

function members({ config: { voters, learners } }: ChangeResult): string {
  const rest = learners.length === 0 ? '' : `; learners: ${learners.join(', ')}`;
  return `Voters: ${voters.join(', ')}${rest}`;
}
