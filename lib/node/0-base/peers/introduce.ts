import { type ClusterLabel, compareLabels, labelOf, labelText } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import { askByName } from '../../../transport/ask-introduction.ts';
import type { PeerTls } from '../../../transport/tls/peer-tls.ts';
import type { PeerNames } from '../../../transport/transport.ts';
import type { Logger } from '../../../util/logger.ts';
import { pause, type Runtime, systemRuntime, throwIfAborted } from '../../../util/runtime.ts';

/** Asks a node at a peer address who it is; fails with `UNREACHABLE`. */
export type Introduce = (
  address: string,
  timeoutMs: number,
  signal?: AbortSignal,
  request?: IntroduceRequest,
) => Promise<Introduction>;

/** How long a node waits for an introduction, unless it has a deadline of its own. */
export const ASK_TIMEOUT_MS = 2_000;

const PAUSE_MS = 250;

/** Returns how to ask over the real network. Without `names`, the addresses are real ones. */
export function introducer(names: PeerNames | undefined, tls: PeerTls | undefined): Introduce {
  return (address, timeoutMs, signal, request) =>
    askByName(names, address, { timeoutMs, signal, tls, request });
}

/**
 * Returns how to ask the nodes of one cluster. A node of another cluster does not act on the request, and counts as
 * unreachable. A node without an ID belongs to no cluster yet, so its answer is passed on.
 */
export function withinCluster(cluster: ClusterLabel, introduce: Introduce): Introduce {
  return async (address, timeoutMs, signal, request) => {
    const answer = await introduce(address, timeoutMs, signal, { ...request, cluster: labelOf(cluster) });
    if (answer.nodeId === 0 || compareLabels(cluster, answer) !== 'other') return answer;
    throw new CordwoodError(
      'UNREACHABLE',
      `a node of another cluster, ${labelText(answer)}, answers at ${address}`,
    );
  };
}

/** Resolves to the answer of a node, or to the reason why there is none. */
export function answerOrReason(asked: Promise<Introduction>): Promise<Introduction | string> {
  return asked.catch((error: unknown) => {
    if (!CordwoodError.is(error) || error.code === 'ABORTED') throw error;
    return error.message;
  });
}

/** Asks all addresses at once. Resolves to the answers of members, and to the reasons why the others give none. */
export async function askMembers(
  introduce: Introduce,
  addresses: Iterable<string>,
  signal: AbortSignal | undefined,
  request?: IntroduceRequest,
): Promise<{ members: Introduction[]; reasons: string[] }> {
  const asked = await Promise.allSettled(
    Array.from(addresses, (address) => introduce(address, ASK_TIMEOUT_MS, signal, request)),
  );
  const members: Introduction[] = [];
  const reasons: string[] = [];
  for (const answer of asked) {
    if (answer.status === 'rejected') {
      if (!CordwoodError.is(answer.reason)) throw answer.reason;
      reasons.push(answer.reason.message);
    } else if (isFromMember(answer.value)) members.push(answer.value);
    else reasons.push(`node ${answer.value.nodeId} is itself waiting to be added`);
  }
  return { members, reasons };
}

/**
 * Calls `attempt` until it resolves to its result, instead of to a text that says what the start waits for. Each new
 * text is logged.
 *
 * @throws CordwoodError `ABORTED`
 */
export async function keepAsking<Result extends object | number>(
  attempt: () => Promise<Result | string>,
  {
    logger,
    signal,
    runtime = systemRuntime,
  }: { logger: Logger; signal: AbortSignal | undefined; runtime?: Runtime },
  level: 'info' | 'warn' = 'info',
): Promise<Result> {
  for (let said = ''; ;) {
    const result = await attempt();
    if (typeof result !== 'string') return result;
    throwIfAborted(signal, 'startup was aborted');
    if (result !== said) logger[level]({}, (said = result));
    // The pause differs between nodes, so that two do not keep asking at the same time.
    await pause(runtime, PAUSE_MS * (1 + runtime.random() / 2 ** 32), signal);
    throwIfAborted(signal, 'startup was aborted');
  }
}

/** Whether the node that answered can speak for its cluster. One that waits to be added, or has no data, cannot. */
export function isFromMember({ config }: Introduction): boolean {
  return config.voters.length > 0;
}

/** Returns the answer with the newest configuration. There must be at least one. */
export function newestOf(answers: readonly Introduction[]): Introduction {
  return answers.reduce((best, next) => (next.configIndex > best.configIndex ? next : best));
}
