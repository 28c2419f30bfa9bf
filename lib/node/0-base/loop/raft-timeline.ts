import type { RaftEvent } from '../../../../protocol/client/log-report.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { Runtime } from '../../../util/runtime.ts';

/** The limit applies to each kind separately, so that a series of elections cannot displace a truncation. */
const MAX_EVENTS_PER_KIND = 20;

type ElectionState = Pick<RaftCore, 'role' | 'term' | 'vote' | 'leader'>;

export interface RaftTimelineDeps {
  readonly id: NodeId;
  readonly core: ElectionState;
  readonly runtime: Pick<Runtime, 'wallNow'>;
}

/**
 * The recent elections, truncations and snapshot transfers of one node. They are kept apart from the `EventLog`, whose
 * kinds are part of the peer protocol.
 */
export class RaftTimeline {
  readonly #deps: RaftTimelineDeps;
  #events: readonly RaftEvent[] = [];
  #last: ElectionState;

  constructor(deps: RaftTimelineDeps) {
    this.#deps = deps;
    const { term, vote } = deps.core;
    this.#last = { role: 'follower', term, vote, leader: 0 };
    this.add('start', `started in term ${term}`);
  }

  /** Oldest first. The array is never modified. */
  get events(): readonly RaftEvent[] {
    return this.#events;
  }

  /** @param action what this node did, without the subject */
  add(kind: RaftEvent['kind'], action: string): void {
    const { id, core, runtime } = this.#deps;
    const displaced = this.#events.filter((event) => event.kind === kind).at(-MAX_EVENTS_PER_KIND);
    this.#events = [
      ...this.#events.filter((event) => event !== displaced),
      { time: Math.round(runtime.wallNow()), kind, term: core.term, text: `node ${id} ${action}` },
    ];
  }

  /** Records any change of role, term, vote or leader since the last call. */
  followElection(): void {
    const last = this.#last;
    const { role, term, vote, leader } = this.#deps.core;
    if (role === last.role && term === last.term && vote === last.vote && leader === last.leader) return;
    this.#last = { role, term, vote, leader };
    const { id } = this.#deps;
    const isNewTerm = term !== last.term;
    if (last.role === 'leader' && role !== 'leader')
      this.add('election', `stepped down as leader of term ${last.term}`);
    if (role === 'preCandidate' && last.role !== role)
      this.add('election', `has no leader, and requested pre-votes for term ${term + 1}`);
    if (vote !== 0 && (isNewTerm || vote !== last.vote)) {
      const action = vote === id ? 'became a candidate and voted for itself' : `voted for node ${vote}`;
      this.add('election', `${action} in term ${term}`);
    }
    if (leader !== 0 && (isNewTerm || leader !== last.leader))
      this.add(
        'election',
        `${leader === id ? 'was elected leader' : `follows node ${leader}`} in term ${term}`,
      );
  }

  /** Records that the entries `first … last` were replaced with those of `leader`. */
  truncated(first: Index, last: Index, leader: NodeId): void {
    const entries = first === last ? `entry ${first}` : `entries ${first} to ${last}`;
    this.add('truncation', `truncated its log: uncommitted ${entries} conflicted with leader ${leader}`);
  }
}
