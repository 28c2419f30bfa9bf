import { CordwoodError } from '../../../protocol/errors.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import { REVISIONS } from '../../../lib/machine/features.ts';
import type { MembersView, MemberView } from '../../../lib/node/members/members-view.ts';
import type { ClusterOptions } from '../options/cluster-options.ts';
import { ExitCode, oneLine } from '../options/exit-codes.ts';
import { withOwnCommand } from '../options/own-command.ts';
import { printLine } from '../output/print.ts';
import { askNode } from './ask-node.ts';
import { advice, findCluster, type FoundNode, noAnswer } from './find-nodes.ts';
import { type NodeReport, nodeTable } from './node-table.ts';

/** `cordwood status`. Resolves to the exit status. */
export async function showStatus(options: ClusterOptions): Promise<number> {
  const { found } = await findCluster(options, options.timeout);
  const led = found.some(({ status }) => status !== null && status.leader !== null);
  if (options.json === true) {
    printLine(JSON.stringify({ nodes: found }));
  } else {
    printLine(nodeTable(reportsOf(found)));
    const why = found.find(({ status }) => status?.whyNoLeader)?.status?.whyNoLeader;
    const problems = advice(found);
    for (const problem of problems) process.stderr.write(`cordwood: ${oneLine(problem)}\n`);
    if (!led && (problems.length === 0 || found.some(({ status }) => status !== null)))
      process.stderr.write(
        `cordwood: no node knows a leader${why === undefined || why === null ? '' : `: ${oneLine(withOwnCommand(why)).replace(/^no leader( yet)?: /, '')}`}\n`,
      );
    for (const { status } of found) {
      const trouble = status?.snapshotTrouble ?? null;
      if (trouble !== null) process.stderr.write(`cordwood: node ${status!.id}: ${oneLine(trouble)}\n`);
    }
  }
  return led ? ExitCode.ok : ExitCode.notApplied;
}

/** `cordwood members`. Resolves to the exit status. */
export async function showMembers(options: ClusterOptions): Promise<number> {
  const { found, asker } = await findCluster(options, options.timeout);
  const known = found.flatMap(({ address, status }) => (status === null ? [] : [{ address, status }]));
  // The leader's configuration is the newest; without a leader, that of the node with the longest log is used.
  known.sort(
    ({ status: a }, { status: b }) =>
      Number(b.role === 'leader') - Number(a.role === 'leader') || b.lastIndex - a.lastIndex,
  );
  const [best] = known;
  if (best === undefined) throw noAnswer(found);
  const { answer, problem } = await askNode<MembersView>(asker, best.address, '/v1/members', options.timeout);
  if (answer === null) throw new CordwoodError('CONNECTION_LOST', `${best.address} ${problem}`);
  if (options.json === true) printLine(JSON.stringify(answer));
  else {
    for (const member of answer.members) printLine(memberLine(member));
    // Absent from nodes of version 0.1.0.
    const { features = [], waiting = [], quorum } = answer as Partial<MembersView>;
    for (const { id, peerAddress } of waiting) printLine(`${id}\twaiting\t${oneLine(peerAddress)}`);
    // Programs that read the list expect members only, unless something else was chosen.
    const isChosen = quorum !== undefined && (!quorum.isMajority || quorum.zones > 1);
    if (quorum !== undefined && (isChosen || process.stdout.isTTY))
      printLine(`quorum\t${oneLine(quorum.text)}`);
    const isInactive = (one: string): boolean => !features.includes(one) && !NEED_NO_ACTIVATION.includes(one);
    const isPartly = answer.members.some((member) => member.features?.some(isInactive));
    if (features.length > 0 && (isPartly || process.stdout.isTTY))
      printLine(`features\t${oneLine(features.join(', '))}`);
  }
  return ExitCode.ok;
}

/** What nodes support without it being active: features of connections, and revisions of a machine that needs none. */
const NEED_NO_ACTIVATION: readonly string[] = [...Object.values(PeerFeature), REVISIONS];

function memberLine({ id, kind, peerAddress, clientAddress, leader, zone }: MemberView): string {
  const place = zone ? [`zone ${zone}`] : [];
  const parts = [id, kind, peerAddress, clientAddress ?? '-', leader ? 'leader' : '', ...place];
  return parts
    .map((part) => oneLine(String(part)))
    .join('\t')
    .trimEnd();
}

function reportsOf(found: readonly FoundNode[]): NodeReport[] {
  const members = found.flatMap(({ status }) => status?.config.members ?? []);
  const peerAddresses = new Map(members.map(({ id, peerAddress }) => [id, peerAddress]));
  return found.map(({ address, id, status, problem, refusal }) => ({
    id: id ?? 0,
    state: status !== null ? 'up' : refusal === undefined ? 'down' : 'closed',
    pid: null,
    clientAddress: address === '' ? '-' : address,
    peerAddress: peerAddresses.get(id ?? 0) ?? '-',
    status,
    note: advice([{ address, id, status, problem }]).length > 0 ? 'see below' : problem,
  }));
}
