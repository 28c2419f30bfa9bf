import type { Command } from 'commander';
import { connectionOptions } from '../command-line/cluster-options.ts';
import { MAX_MEMBERS } from '../../protocol/constants.ts';
import { UsageError } from '../command-line/exit-codes.ts';
import { integer, time } from '../command-line/numbers.ts';
import { memberAddress, peerAddress } from '../cluster/addresses.ts';
import type { ChangeCommandOptions, changeMembers as change } from '../cluster/with-admin.ts';

/** The client is loaded only when a command runs, and not for `--help`. */
const changeMembers: typeof change = async (...args) =>
  (await import('../cluster/with-admin.ts')).changeMembers(...args);

/** Parses a list of node ids such as `1,2,4`, for commander. */
const ids = (text: string): number[] => text.split(',').map((part) => nodeId(part.trim()));
const nodeId = integer('a node id', 1, Number.MAX_SAFE_INTEGER);
const copies = (text: string): number | 'majority' =>
  text === 'majority' ? text : integer('--copies', 1, MAX_MEMBERS, '"majority" or ')(text);

/** Parses zones such as `1=a,2=b`, for commander. */
const zonesOf = (text: string): { id: number; zone: string }[] =>
  text.split(',').map((part) => {
    const [id = '', zone = '', ...rest] = part.trim().split('=');
    if (zone === '' || rest.length > 0) throw new UsageError(`--zone must be like 1=a,2=b, not "${text}"`);
    return { id: nodeId(id), zone };
  });

interface AddOptions extends ChangeCommandOptions {
  readonly learner?: boolean;
  readonly zone?: string;
}

interface SetOptions extends ChangeCommandOptions {
  readonly voters?: number[];
  readonly learners?: number[];
  readonly copies?: number | 'majority';
  readonly zones?: number;
  readonly zone?: { id: number; zone: string }[];
}

export function register(program: Command): void {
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
      .argument('<id>', 'number of the node; it must never have been used before', nodeId)
      .argument('<host:port>', 'address where the other nodes reach it')
      .option('--learner', 'keep the node a learner: it stores all data but does not vote')
      .option('--zone <name>', 'place that may fail as a whole, such as a rack or a data center'),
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
      .argument('<id>', 'number of the node', nodeId),
  ).action(async (id: number, options: ChangeCommandOptions) => {
    await changeMembers(options, (admin, call) => admin.promote(id, call));
  });
  changes(
    member
      .command('remove')
      .summary('remove a member permanently')
      .description('Removes a member permanently. Its number cannot be used again.')
      .argument('<id>', 'number of the node', nodeId),
  ).action(async (id: number, options: ChangeCommandOptions) => {
    await changeMembers(options, (admin, call) => admin.remove(id, call), `node ${id} is not a member`);
  });
  changes(
    member
      .command('replace')
      .summary('replace a member with a new node')
      .description(
        'Puts a new node in the place of a member, such as one that has lost its data. The new node first catches up ' +
          'as a learner. The old number cannot be used again.',
      )
      .argument('<old>', 'number of the member to replace', nodeId)
      .argument('[new]', 'number of the new node (default: the only one that waits to be added)', nodeId)
      .argument('[host:port]', 'address where the other nodes reach it, if it does not wait'),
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
        'Replaces the list of members in one change, or says what a write needs. With --voters, members that are not ' +
          'listed are removed permanently.',
      )
      .argument('[id=host:port...]', 'addresses of nodes that are not yet members, or that have moved')
      .option('--voters <ids>', 'numbers of the voters: 1,2,4', ids)
      .option('--learners <ids>', 'numbers of the learners', ids)
      .option('--copies <n>', 'how many voters must have a write on disk, or "majority"', copies)
      .option('--zones <n>', 'in how many zones these voters must be', integer('--zones', 1, MAX_MEMBERS))
      .option('--zone <id=name,...>', 'zones of members: 1=a,2=b', zonesOf),
  ).action(async (given: string[], options: SetOptions) => {
    const { voters, learners, copies, zones, zone = [] } = options;
    const isQuorum = copies !== undefined || zones !== undefined || zone.length > 0;
    if (voters === undefined && (!isQuorum || given.length > 0 || learners !== undefined))
      throw new UsageError('--voters is missing: it lists all voters');
    const quorum = { ...(copies === undefined ? {} : { copies }), ...(zones === undefined ? {} : { zones }) };
    await changeMembers(options, (admin, call) => {
      if (voters === undefined) return admin.set({ ...quorum, members: zone }, call);
      const members = given.map(memberAddress).map((member) => {
        const place = zone.find(({ id }) => id === member.id);
        return place === undefined ? member : { ...member, zone: place.zone };
      });
      const others = zone.filter(({ id }) => !members.some((member) => member.id === id));
      return admin.set(
        { ...quorum, voters, learners: learners ?? [], members: [...members, ...others] },
        call,
      );
    });
  });
}

function changes(command: Command): Command {
  return connectionOptions(command)
    .option('--timeout <ms>', 'time limit', time('--timeout', { min: 1, max: 3_600_000 }), 60_000)
    .option('--dry-run', 'check and show the plan, but change nothing')
    .option(
      '--force',
      'proceed even if too few voters would be alive or have disk space, or if a moved member does not answer',
    )
    .option(
      '--if-index <n>',
      'change only if the members are still those of this configIndex (see cordwood members --json)',
      integer('--if-index', 0, Number.MAX_SAFE_INTEGER),
    )
    .option('--json', 'print JSON');
}
