import { CordwoodError } from '../../../protocol/errors.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import type { JoinedCluster } from '../../log/directory/data-directory.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import { commonLabel } from '../8-api/status/cluster-list.ts';
import { mustHaveName } from './cluster-name.ts';
import { askMembers, type Introduce, keepAsking, newestOf } from '../0-base/peers/introduce.ts';
import { mustKnowFeatures } from '../0-base/peers/peer-registry.ts';

/**
 * Finds out which cluster a node with a new directory joins: asks the addresses it was given until a member answers.
 * The node cannot calculate the cluster ID, because it is a hash of the members with which the cluster began.
 *
 * @throws CordwoodError `UNREACHABLE` if no member answers in time, `WRONG_CLUSTER` if they are of another cluster,
 * `ID_RETIRED` or `INCARNATION_CHANGED` if the node's id is taken
 */
export async function joinCluster(options: ResolvedOptions, introduce: Introduce): Promise<JoinedCluster> {
  const { addresses, advice, timeoutMs, signal } = options.join!;
  const { id, logger, runtime } = options;
  const deadlineMs = runtime.now() + timeoutMs;
  const ask = async (): Promise<Introduction[] | string> => {
    const { members, reasons } = await askMembers(introduce, addresses, signal);
    if (members.length > 0) return members;
    if (runtime.now() < deadlineMs)
      return `waiting for a member of the cluster to answer: ${reasons.join('; ')}`;
    throw new CordwoodError('UNREACHABLE', `no member of the cluster answers: ${reasons.join('; ')}`);
  };
  const members = await keepAsking(ask, { logger, runtime, signal });
  const label = commonLabel(members);
  mustHaveName(members, options);
  const { config } = newestOf(members);
  if (config.retired?.includes(id) === true) {
    const message = `node ${id} was removed from this cluster: use an ID that was never used`;
    throw new CordwoodError('ID_RETIRED', message);
  }
  if (config.members.some((member) => member.id === id)) {
    const message =
      `node ${id} is a member of this cluster already, but was started with a new data directory: start ` +
      'the node with its original directory, or remove the member and join under an ID that was never used';
    throw new CordwoodError('INCARNATION_CHANGED', message);
  }
  mustKnowFeatures(config, options.features);
  for (const member of members) advice.met(member);
  logger.info({ ...label }, `joining: waiting to be added: ${advice.text}`);
  return { ...label, members: config.members };
}
