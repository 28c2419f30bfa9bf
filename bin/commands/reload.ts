import type { Command } from 'commander';
import type { ReloadOutcome } from '../../lib/server.ts';
import { oneLine } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { isNamed } from '../../lib/command-line/addresses.ts';
import { askNode, HttpAsker, type NodeAnswer } from '../cluster/ask-node.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import { clusterOptions, type ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { ExitCode } from '../../lib/command-line/exit-codes.ts';
import { withOwnCommand } from '../../lib/command-line/own-command.ts';
import { isoTime, printLine } from '../../lib/command-line/print.ts';

export function register(program: Command): void {
  const reload = program
    .command('reload')
    .summary('reload the certificates and the --auth file of running nodes')
    .description(
      'Makes the nodes reload their certificates and --auth file immediately, and prints ' +
        'the result. Nodes also reload changed files automatically within seconds. Only ' +
        'the nodes in --addr are contacted. Exit status 1 if a file cannot be used.',
    );
  clusterOptions(reload).action(reloadNodes);
}

const NAMES: Readonly<Record<ReloadOutcome['files'], string>> = {
  certificates: 'certificates for clients',
  peerCertificates: 'certificates for other nodes',
  identities: 'identities',
};

interface Reloaded extends NodeAnswer<{ readonly files: readonly ReloadOutcome[] }> {
  readonly address: string;
}

async function reloadNodes(options: ClusterOptions): Promise<void> {
  const connect = connectOptions(options);
  const asker = new HttpAsker(connect);
  const all = await Promise.all(
    connect.addresses.map(async (address): Promise<Reloaded> => ({
      address,
      ...(await askNode(asker, address, '/v1/admin/reload', options.timeout, {})),
    })),
  );
  const answered = all.filter(({ answer }) => answer !== null);
  if (answered.length === 0)
    throw new CordwoodError(
      'CONNECTION_LOST',
      `no node has reloaded its certificates or --auth file: ${all[0]!.problem}`,
    );
  // A small cluster uses only some of the default addresses.
  const shown = isNamed(options.addr) ? all : answered;
  if (options.json === true)
    printLine(
      JSON.stringify({
        nodes: shown.map(({ address, answer }) => ({ address, files: answer?.files ?? null })),
      }),
    );
  else for (const node of shown) print(node);
  const isFine = shown.every(({ answer }) => answer?.files.every(({ fault }) => fault === null) === true);
  if (!isFine) process.exitCode = ExitCode.negative;
}

function print({ address, answer, problem }: Reloaded): void {
  const where = oneLine(address);
  if (answer === null)
    printLine(`${where} has not reloaded its certificates or --auth file: ${oneLine(problem)}`);
  else if (answer.files.length === 0) printLine(`${where} has no certificates and no --auth file`);
  for (const { files, changed, fault, loadedAt, warnings = [] } of answer?.files ?? []) {
    // A node also loads changed files automatically, so they are often unchanged just after a renewal.
    const since = typeof loadedAt === 'number' ? ` (loaded at ${isoTime(loadedAt)})` : '';
    const result = changed ? 'the new ones are in use' : `unchanged, the files are in use${since}`;
    const text = fault === null ? result : `the old ones stay in use: ${oneLine(withOwnCommand(fault))}`;
    printLine(`${where} ${NAMES[files]}: ${text}`);
    for (const warning of warnings) process.stderr.write(`warning: ${where}: ${oneLine(warning)}\n`);
  }
}
