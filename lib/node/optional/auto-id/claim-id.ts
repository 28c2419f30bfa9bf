import { isSameAddress } from '../../../../protocol/address.ts';
import type { ClusterLabel } from '../../../../protocol/cluster-label.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import { canElect, isVoter } from '../../../core/quorum.ts';
import type { Member, NodeId } from '../../../core/types.ts';
import { commonLabel } from '../../8-api/status/cluster-list.ts';
import { answerOrReason, newestOf } from '../../0-base/peers/introduce.ts';

/** Asks a node who it is, and passes it a request. With `cluster`, see `withinCluster`. */
export type Ask = (
  address: string,
  request: IntroduceRequest,
  cluster?: ClusterLabel,
) => Promise<Introduction>;

export interface Claimant {
  /** Identifies the new data directory. */
  readonly incarnation: string;
  readonly peerAddress: string;
}

/** The id that a new node has got, or why it has none yet. */
export type ClaimedId = { readonly id: NodeId } | { readonly id: null; readonly why: string };

/**
 * Requests the next unused id from the voters for a new directory. The node has the id when a majority has
 * given it; each voter records that durably and gives an id only once. Two majorities share a voter, so two
 * directories never have the same id, whichever node leads.
 *
 * The voters are asked in the order of their ids. So the first one decides between two new nodes that request the
 * same id, and the other takes the next, without ids being lost.
 */
export class IdClaim {
  readonly #claimant: Claimant;
  readonly #ask: Ask;
  #wanted: NodeId = 0;

  constructor(claimant: Claimant, ask: Ask) {
    this.#claimant = claimant;
    this.#ask = ask;
  }

  /** Tries to get an id from the members that have answered. May be called again for the same claim. */
  async attempt(members: readonly Introduction[]): Promise<ClaimedId> {
    const { config } = newestOf(members);
    const cluster = commonLabel(members);
    this.#wanted ||= 1 + Math.max(...members.map(highestOf));
    const voters = config.members.filter(({ id }) => isVoter(config, id)).sort((a, b) => a.id - b.id);
    const giving = new Set<NodeId>();
    const refusals: string[] = [];
    for (const voter of voters) {
      if (isSameAddress(voter.peerAddress, this.#claimant.peerAddress)) {
        refusals.push(`node ${voter.id} used to run at this address`);
        continue;
      }
      const answer = await this.#askOne(voter, cluster);
      if (typeof answer === 'string') refusals.push(answer);
      else if (answer.isGiven === true) giving.add(voter.id);
      else {
        refusals.push(`node ${voter.id} has not heard from a leader yet`);
        if (highestOf(answer) < this.#wanted) continue;
        // Another new node has the id.
        this.#wanted = highestOf(answer) + 1;
        return { id: null, why: `node ID ${this.#wanted - 1} is already taken` };
      }
    }
    if (canElect(config, (id) => giving.has(id))) return { id: this.#wanted };
    const why = `a majority of the voters must grant this node its ID: ${refusals.join('; ')}`;
    return { id: null, why };
  }

  async #askOne({ id, peerAddress }: Member, cluster: ClusterLabel): Promise<Introduction | string> {
    const answer = await answerOrReason(
      this.#ask(peerAddress, { claim: { id: this.#wanted, ...this.#claimant } }, cluster),
    );
    if (typeof answer === 'string' || answer.nodeId === id) return answer;
    if (answer.nodeId === 0)
      return `an empty replica answers at the address of node ${id}: put that node's data directory back`;
    return `node ${answer.nodeId} answers at the address of node ${id}`;
  }
}

function highestOf({ highestId = 0, config }: Introduction): NodeId {
  return Math.max(highestId, ...config.members.map(({ id }) => id), ...(config.retired ?? []));
}
