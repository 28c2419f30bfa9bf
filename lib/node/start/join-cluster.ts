import { CordwoodError } from '../../../protocol/errors.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import type { Member } from '../../core/types.ts';
import { pause, throwIfAborted } from '../../util/runtime.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { mustBeOneCluster } from '../peers/cluster-list.ts';
import { ASK_TIMEOUT_MS, type Introduce, isFromMember, newestOf } from '../peers/introduce.ts';
import { mustKnowFeatures } from '../peers/peer-registry.ts';

const PAUSE_MS = 250;

/**
 * Finds out which cluster a node with a new directory joins: asks the addresses it was given until a member answers.
 * The node cannot calculate the id by itself, because it is a hash of the members with which the cluster began.
 *
 * @throws CordwoodError `UNREACHABLE` if no member answers in time, `WRONG_CLUSTER` if they are of different clusters,
 * `ID_RETIRED` or `INCARNATION_CHANGED` if the node's number is taken
 */
export async function joinCluster(
  options: ResolvedOptions,
  introduce: Introduce,
): Promise<{ clusterId: string; members: readonly Member[] }> {
  const { addresses, timeoutMs, signal } = options.join!;
  const { logger, runtime } = options;
  const deadlineMs = runtime.now() + timeoutMs;
  let told = '';
  for (;;) {
    const { members, problems } = await askAll(addresses, introduce, signal);
    if (members.length > 0) return settle(options, members);
    if (runtime.now() >= deadlineMs)
      throw new CordwoodError('UNREACHABLE', `no member of the cluster answers: ${problems}`);
    throwIfAborted(signal, 'joining was given up');
    if (problems !== told) logger.info({}, `waiting for a member of the cluster to answer: ${problems}`);
    told = problems;
    await pause(runtime, PAUSE_MS);
  }
}

async function askAll(
  addresses: readonly string[],
  introduce: Introduce,
  signal: AbortSignal | undefined,
): Promise<{ members: Introduction[]; problems: string }> {
  const asked = await Promise.allSettled(
    addresses.map((address) => introduce(address, ASK_TIMEOUT_MS, signal)),
  );
  const answers = asked.flatMap((a) => (a.status === 'fulfilled' ? [a.value] : []));
  const failures = asked.flatMap((a) => (a.status === 'rejected' ? [(a.reason as Error).message] : []));
  // Nodes that wait to be added themselves cannot answer for the cluster.
  const [members, waiting] = [
    answers.filter(isFromMember),
    answers.filter((answer) => !isFromMember(answer)),
  ];
  const idle = waiting.map(({ nodeId }) => `node ${nodeId} waits to be added itself`);
  return { members, problems: [...failures, ...idle].join('; ') };
}

function settle(
  options: ResolvedOptions,
  members: readonly Introduction[],
): { clusterId: string; members: readonly Member[] } {
  const { id, logger } = options;
  mustBeOneCluster(members);
  const { config, clusterId } = newestOf(members);
  if (config.retired?.includes(id) === true) {
    const message = `node ${id} was removed from this cluster once: take a number that was never used`;
    throw new CordwoodError('ID_RETIRED', message);
  }
  if (config.members.some((member) => member.id === id)) {
    const message =
      `node ${id} is a member of this cluster already, with another data directory than this new one: start it with ` +
      'that, or remove the member and join under a number that was never used';
    throw new CordwoodError('INCARNATION_CHANGED', message);
  }
  mustKnowFeatures(config, options.features);
  const { advice } = options.join!;
  for (const member of members) advice.met(member);
  logger.info({ clusterId }, `joining: waiting to be added: ${advice.text}`);
  return { clusterId, members: config.members };
}
