import { REVISIONS } from '../../lib/machine/features.ts';
import type { MembersView, MemberView } from '../../lib/node/status/status.ts';
import type { Explanation } from '../../lib/node/status/explain.ts';
import { oneLine } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { PeerFeature } from '../../protocol/peer/peer-handshake.ts';
import type { ClusterOptions } from '../command-line/cluster-options.ts';
import { ExitCode } from '../command-line/exit-codes.ts';
import { withOwnCommand } from '../command-line/own-command.ts';
import { advice, findCluster, type FoundNode, noAnswer } from './find-nodes.ts';
import { type NodeReport, nodeTable } from './node-table.ts';
import { printError, printLine } from '../terminal/print.ts';
import { askNode } from './ask-node.ts';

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
    for (const problem of problems) printError(problem);
    if (!led && (problems.length === 0 || found.some(({ status }) => status !== null)))
      printError(
        `no node knows a leader${why ? `: ${withOwnCommand(why).replace(/^no leader( yet)?: /, '')}` : ''}`,
      );
    for (const { status } of found) {
      const trouble = status?.snapshotTrouble ?? null;
      if (trouble !== null) printError(`node ${status!.id}: ${trouble}`);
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

/** Even a node that cannot serve requests can explain the reason, and does so at once. */
const EXPLAIN_TIMEOUT_MS = 2_000;

interface Explained {
  /** Empty for a member whose address is not known. */
  readonly address: string;
  readonly id: number | null;
  readonly explanation: Explanation | null;
}

/** `cordwood explain`. Resolves to the exit status. */
export async function explainCluster(options: ClusterOptions): Promise<number> {
  const timeoutMs = Math.min(options.timeout, EXPLAIN_TIMEOUT_MS);
  const { found, asker } = await findCluster(options, timeoutMs);
  const answers = await Promise.all(
    found.map(async ({ address, id, status }): Promise<Explained> => {
      if (status === null) return { address, id, explanation: null };
      const { answer } = await askNode<Explanation>(asker, address, '/v1/explain', timeoutMs);
      return { address, id, explanation: answer };
    }),
  );
  const known = answers.flatMap(({ explanation }) => (explanation === null ? [] : [explanation]));
  if (known.length === 0) throw noAnswer(found);
  if (options.json === true) printLine(JSON.stringify({ nodes: answers }));
  else answers.forEach((answer, i) => printExplained(answer, found[i]!.problem));
  // The others follow a frozen leader until their timeout.
  const silent = answers.find((one) => one.explanation === null && known.some((it) => follows(it, one.id)));
  if (silent !== undefined) {
    if (options.json !== true)
      printLine(`node ${silent.id} leads according to the others, but does not answer`);
    return ExitCode.negative;
  }
  return known.every(({ healthy }) => healthy) ? ExitCode.ok : ExitCode.negative;
}

function follows({ findings }: Explanation, id: number | null): boolean {
  return findings.some(({ code, data }) => code === 'FOLLOWS' && data?.['leader'] === id);
}

function printExplained({ address, id, explanation }: Explained, problem: string): void {
  if (explanation === null) {
    printLine(address === '' ? `node ${id}: ${problem}` : `${oneLine(address)} does not answer`);
    return;
  }
  printLine(`${oneLine(address)} ${oneLine(withOwnCommand(explanation.summary))}`);
  for (const { severity, message } of explanation.findings) {
    if (message !== explanation.summary) printLine(`  ${severity}: ${oneLine(withOwnCommand(message))}`);
  }
}
