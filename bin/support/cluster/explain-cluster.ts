import type { Explanation } from '../../../lib/node/status/explain.ts';
import { ExitCode, oneLine } from '../options/exit-codes.ts';
import { askNode } from './ask-node.ts';
import { findCluster, noAnswer } from './find-nodes.ts';
import { withOwnCommand } from '../options/own-command.ts';
import { printLine } from '../output/print.ts';
import type { ClusterOptions } from '../options/cluster-options.ts';

/** Even a node that cannot serve requests can explain the reason, and does so at once. */
const MAX_TIMEOUT_MS = 2_000;

interface Explained {
  /** Empty for a member whose address is not known. */
  readonly address: string;
  readonly id: number | null;
  readonly explanation: Explanation | null;
}

/** `cordwood explain`. Resolves to the exit status. */
export async function explainCluster(options: ClusterOptions): Promise<number> {
  const timeoutMs = Math.min(options.timeout, MAX_TIMEOUT_MS);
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
  else answers.forEach((answer, i) => print(answer, found[i]!.problem));
  // The others follow a frozen leader until their timeout.
  const silent = answers.find((one) => one.explanation === null && known.some((it) => follows(it, one.id)));
  if (silent !== undefined) {
    if (options.json !== true) printLine(`node ${silent.id} leads, as the others know, and does not answer`);
    return ExitCode.negative;
  }
  return known.every(({ healthy }) => healthy) ? ExitCode.ok : ExitCode.negative;
}

function follows({ findings }: Explanation, id: number | null): boolean {
  return findings.some(({ code, data }) => code === 'FOLLOWS' && data?.['leader'] === id);
}

function print({ address, id, explanation }: Explained, problem: string): void {
  if (explanation === null) {
    printLine(address === '' ? `node ${id}: ${problem}` : `${oneLine(address)} does not answer`);
    return;
  }
  printLine(`${oneLine(address)} ${oneLine(withOwnCommand(explanation.summary))}`);
  for (const { severity, message } of explanation.findings) {
    if (message !== explanation.summary) printLine(`  ${severity}: ${oneLine(withOwnCommand(message))}`);
  }
}
