import { encodeRetire, encodeSettle } from './decisions.ts';
import type { MergeState } from './merge-state.ts';
import type { CrdtData } from './crdt-data.ts';
import { SyncRequest } from './sync-request.ts';
import type { KnownReplica } from './replicas.ts';

/**
 * Determines on the leader which decisions are due: which replicas have ended, and which dropped names can be
 * forgotten because no missing change could recreate them. This requires a `SyncRequest` from
 * every member.
 */
export class Census {
  readonly #state: MergeState;
  readonly #requests = new Map<number, SyncRequest>();
  /**
   * The highest change numbers seen on any member at the moment when all members knew the decisions up to `decision`.
   */
  #settling: { decision: number; seen: Map<KnownReplica, number> } | null = null;

  /** Takes the leader's CRDT data. */
  constructor(data: CrdtData) {
    this.#state = data.state;
  }

  /** Stores the latest sync request of a member or of this node itself. */
  heard(member: number, request: Uint8Array): void {
    this.#requests.set(member, new SyncRequest(request, this.#state.replicas));
  }

  /** Forgets a member's sync request, for example because its connection ended. */
  forget(member: number): void {
    this.#requests.delete(member);
  }

  /** Returns the last decision that all members have applied; 0 if a member's sync request is missing. */
  known(members: readonly number[]): number {
    const decisions = members.map((member) => this.#requests.get(member)?.vector.decision ?? 0);
    return decisions.length === 0 ? 0 : Math.min(...decisions);
  }

  /** Returns the decisions that can be proposed now. Empty if a member's sync request is missing. */
  due(members: readonly number[]): Uint8Array[] {
    const requests = members.map((member) => this.#requests.get(member));
    const heard = requests.filter((request) => request !== undefined);
    if (heard.length < requests.length || heard.length === 0) return [];
    const settled = this.#settled(heard);
    // A replica whose journal may be put back is not retired, unless a drop is being forgotten: its late sum
    // would then revive the dropped counter.
    const staysOpen = ({ id }: KnownReplica): boolean =>
      settled === 0 && heard.some((request) => request.mayRegain(id));
    const due = this.#state.replicas.list
      .filter((replica) => hasEnded(replica, heard) && !staysOpen(replica))
      .map((replica) => encodeRetire(replica.id, replica.seen));
    return settled > 0 ? [...due, encodeSettle(settled)] : due;
  }

  /** Returns the decision up to which dropped names can be forgotten; 0: nothing has changed. */
  #settled(heard: readonly SyncRequest[]): number {
    const { replicas, decisions } = this.#state;
    const { latestDrop: lastDrop, settled } = decisions;
    const known = Math.min(...heard.map(({ vector }) => vector.decision));
    if (lastDrop <= settled || known < lastDrop) return 0;
    // Every change that was made without knowledge of the drop has a number up to these.
    if (this.#settling?.decision !== lastDrop) {
      const seen = replicas.list.map((replica): [KnownReplica, number] => [
        replica,
        seenAnywhere(replica, heard),
      ]);
      this.#settling = { decision: lastDrop, seen: new Map(seen) };
    }
    const isSeen = [...this.#settling.seen].every(([replica, number]) =>
      heard.every(({ vector }) => vector.has(replica, number)),
    );
    return isSeen ? lastDrop : 0;
  }
}

/** Whether no member uses this replica any more, and all members have all of its changes. */
function hasEnded(replica: KnownReplica, heard: readonly SyncRequest[]): boolean {
  const { retiredBy, seen, id } = replica;
  return (
    retiredBy === 0 &&
    seen > 0 &&
    heard.every(
      (request) => request.vector.seenOf(replica) === seen && Buffer.compare(request.replica, id) !== 0,
    )
  );
}

function seenAnywhere(replica: KnownReplica, heard: readonly SyncRequest[]): number {
  return Math.max(...heard.map(({ vector }) => vector.seenOf(replica)));
}
