import { Lane } from '../../../../../protocol/constants.ts';
import {
  encodeRepairQuestion,
  MAX_REPAIR_RANGES,
  type RepairAnswer,
} from '../../../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { cannotOpen } from '../../files/absent-files.ts';
import type { PageJob } from './page-job.ts';

/**
 * In election timeouts: how long a peer may be silent, and how long it may take to rewind to an earlier
 * entry.
 */
const SILENCE = 2;
const REWINDING = 20;

export type PageQueriesDeps = Pick<
  CommonDeps,
  'core' | 'options' | 'transport' | 'connected' | 'reports' | 'state' | 'wake'
>;

interface Query {
  readonly peer: NodeId;
  readonly jobs: readonly PageJob[];
  /**
   * What each job wanted when the query was sent. A job that has restarted since then wants something else.
   */
  readonly rests: readonly PageJob['rest'][];
  readonly token: number;
  readonly last: Index | null;
  readonly sinceMs: number;
  heardMs: number;
  repeatMs: number;
}

/** Asks peers for the content of bad pages, one peer and one query at a time. */
export class PageQueries {
  readonly #deps: PageQueriesDeps;
  #open: Query | null = null;
  /**
   * Starts at a random number, so that an answer to an earlier process is not mistaken for an answer to this
   * one.
   */
  #token: number | undefined;
  /** The peers that have answered their last query, if only to say that they are behind. */
  readonly #answering = new Set<NodeId>();
  /** When each peer last failed to supply anything. A peer is removed as soon as it supplies content. */
  readonly #inVain = new Map<NodeId, number>();

  constructor(deps: PageQueriesDeps) {
    this.#deps = deps;
  }

  get dueMs(): number {
    return this.#open?.repeatMs ?? Infinity;
  }

  /** All other members. The leader comes last: it serves the clients, and would have to resign for an earlier entry. */
  get peers(): NodeId[] {
    const { core, options } = this.#deps;
    const others = core.config.members.map(({ id }) => id).filter((id) => id !== options.id);
    return [...others.filter((id) => id !== core.leader), ...others.filter((id) => id === core.leader)];
  }

  /** Says what has become of the peers' copies of a page. */
  describe({ awaited: [absent] }: PageJob, silent: readonly NodeId[], isLost: boolean): string {
    if (silent.length > 0) return this.#describeSilence(silent);
    if (!isLost) return "This node is waiting for the leader's snapshot";
    return absent ? `Node ${absent.peer} may have a copy, but ${cannotOpen(absent)}` : this.#describeLack();
  }

  /** Says why these peers, which count as `silent`, have neither supplied a page nor denied it. */
  #describeSilence(peers: readonly NodeId[]): string {
    const { connected, reports } = this.#deps;
    const whyOf = (peer: NodeId): string => {
      if (!connected.has(peer) || !this.#answering.has(peer)) return 'does not answer';
      return reports.of(peer)?.quarantined === true ? 'is in quarantine' : 'has not caught up';
    };
    return peers.map((peer) => `Node ${peer} may have a copy, but ${whyOf(peer)}`).join('. ');
  }

  #describeLack(): string {
    const hint =
      '. If you have the data directory of a removed member, keep it: `cordwood recover` may find a copy there';
    return `No other node has a copy${(this.#deps.core.config.retired?.length ?? 0) > 0 ? hint : ''}`;
  }

  cancel(): void {
    this.#open = null;
  }

  /**
   * `jobs` are the jobs that still need content. `last` is the entry beyond which this node cannot go, if
   * there is one.
   */
  turn(now: number, jobs: readonly PageJob[], last: Index | null): void {
    const { connected, options } = this.#deps;
    const open = this.#open;
    if (open?.last === last && connected.has(open.peer)) {
      const timeouts = (sinceMs: number): number => (now - sinceMs) / options.electionTimeoutMs;
      if (
        timeouts(open.heardMs) < SILENCE &&
        timeouts(open.sinceMs) < (last === null ? SILENCE : REWINDING)
      ) {
        if (now >= open.repeatMs) this.#send(open, now);
        return;
      }
      if (timeouts(open.heardMs) >= SILENCE) this.#answering.delete(open.peer);
      this.#inVain.set(open.peer, now);
      for (const job of open.jobs) job.deny(open.peer, 'silent');
    }
    this.#open = null;
    // With many jobs, unhelpful peers come last: a peer that lacks the same files would deny thousands of
    // pages before the next is asked.
    const rankOf = (peer: NodeId): number =>
      jobs.length > MAX_REPAIR_RANGES ? (this.#inVain.get(peer) ?? 0) : 0;
    for (const peer of this.peers.sort((a, b) => rankOf(a) - rankOf(b))) {
      const unasked = jobs.filter(({ asked }) => !asked.has(peer));
      if (!connected.has(peer)) for (const job of unasked) job.deny(peer, 'silent');
      else if (unasked.length > 0) {
        const lastFor = (job: PageJob): Index | null => last && Math.max(last, job.unchangedUntil);
        const some = unasked
          .filter((job) => lastFor(job) === lastFor(unasked[0]!))
          .slice(0, MAX_REPAIR_RANGES);
        this.#token = (this.#token ?? options.runtime.random()) + 1;
        const rests = some.map(({ rest }) => rest);
        this.#open = {
          peer,
          jobs: some,
          rests,
          token: this.#token,
          last,
          sinceMs: now,
          heardMs: now,
          repeatMs: now,
        };
        this.#send(this.#open, now);
        return;
      }
    }
  }

  /** Returns whether the answer has completed the open query. */
  handle(peer: NodeId, { token, state, index, pieces }: RepairAnswer): boolean {
    const open = this.#open;
    if (open?.token !== token || open.peer !== peer) return false;
    const { heartbeatMs, runtime } = this.#deps.options;
    this.#deps.wake();
    this.#answering.add(peer);
    // A peer that needs a snapshot cannot catch up from the log, and the snapshot would replace its copy of
    // the page.
    const isStranded =
      this.#deps.core.progressOf(peer)?.state === 'snapshot' &&
      open.jobs.some(({ askedFrom }) => index < askedFrom);
    if (state === 'later' && !isStranded) {
      open.heardMs = runtime.now();
      open.repeatMs = open.heardMs + heartbeatMs / 4;
      return false;
    }
    this.#open = null;
    if (pieces.some(({ content }) => content.length > 0)) this.#inVain.delete(peer);
    else this.#inVain.set(peer, runtime.now());
    for (const [i, job] of open.jobs.entries()) {
      if (job.rest !== open.rests[i]) continue;
      // The peer may be blocked by a bad page of its own, and have the last copy of this page. It is asked
      // again, for its own entry.
      if (index < job.askedFrom && index >= this.#unchangedSince(job)) job.askedFrom = index;
      // A peer that is behind counts as silent, because its snapshot would not help. Otherwise the nodes that
      // are ahead would keep fetching each other's snapshots instead of serving that peer.
      else if (index < (state === 'unable' ? job.placedAt : job.askedFrom)) {
        job.deny(peer, 'silent');
        job.outdated.add(peer);
      } else if (state === 'unable') job.deny(peer, 'unable');
      else if (i < pieces.length && !job.take(peer, index, pieces[i]!)) job.abandon(this.peers);
    }
    return true;
  }

  #unchangedSince({ page }: PageJob): Index {
    return this.#deps.state.pager.files!.ages.since(page.file, page.position);
  }

  #send(query: Query, now: number): void {
    const { options, transport } = this.#deps;
    const { jobs, peer, rests, token } = query;
    const last = query.last && Math.max(query.last, jobs[0]!.unchangedUntil);
    const first = Math.max(...jobs.map(({ askedFrom }) => askedFrom));
    const ranges = jobs.map(({ store }, i) => ({ ...rests[i]!, store: store!.name }));
    query.repeatMs = now + options.electionTimeoutMs / 2;
    transport.send(peer, Lane.data, [encodeRepairQuestion({ token, first, last, ranges })]);
    transport.flush();
  }
}
