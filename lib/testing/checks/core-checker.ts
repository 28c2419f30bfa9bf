import {
  EntryKind,
  type Config,
  type Index,
  type Message,
  type NodeId,
  type SnapshotMeta,
  type Term,
} from '../../core/types.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { ModelDisk, ModelEntry, ModelLog } from './model-log.ts';
import { covers } from '../../machine/features.ts';

/** A node as the checker sees it. */
export interface CheckedNode {
  readonly id: NodeId;
  readonly core: RaftCore;
  /** The log as the node's core believes it to be, kept in the simplest form. */
  readonly log: ModelLog;
  readonly disk: ModelDisk;
  /**
   * Whether the disk was damaged from outside: acknowledged entries may be gone, and the node must not vote until its
   * log is complete.
   */
  readonly tainted?: boolean;
  peer(id: NodeId): CheckedNode | undefined;
}

/** Thrown when a property of Raft does not hold. */
export class SafetyViolation extends Error {
  override readonly name = 'SafetyViolation';
}

/**
 * Checks every node of a cluster over all time from outside: it never relies on what a core says about itself.
 * Durability is judged by the contents of the simulated disks.
 */
export class CoreChecker {
  /** Committed entries by index (0 is unused). */
  readonly committed: (ModelEntry | undefined)[] = [undefined];
  /** For each committed entry, the term of the leader that committed it. */
  readonly #committedIn: Term[] = [0];
  /** Features of the newest committed configuration. */
  #features: readonly string[] = [];
  /** Indexes of committed configurations. */
  readonly #configs: Index[] = [0];
  readonly #leaders = new Map<Term, NodeId>();
  readonly #votes = new Map<string, NodeId>();
  /** Every entry ever appended on any node, by (index, term): its id, and the term before it. */
  readonly #written = new Map<string, { id: number; prevTerm: Term }>();
  readonly #readFloors = new Map<number, Index>();

  /** How often a lease was found to be held. */
  leasesHeld = 0;

  get committedIndex(): Index {
    return this.committed.length - 1;
  }

  get unsettledReads(): number[] {
    return [...this.#readFloors.keys()];
  }

  /** Log matching (Raft 5.3), by induction: equal (index, term) means equal entry and equal term before it. */
  entryAppended(node: CheckedNode, entry: ModelEntry, prevTerm: Term): void {
    const key = `${entry.index}/${entry.term}`;
    const known = this.#written.get(key);
    if (!known) this.#written.set(key, { id: entry.id, prevTerm });
    else if (known.id !== entry.id || known.prevTerm !== prevTerm) {
      fail(node, `log matching: entry ${key} differs (id ${entry.id} and ${known.id})`);
    }
  }

  /** Checks election safety (5.2), leader completeness (5.4), and that no node leads before its vote is durable. */
  leads(node: CheckedNode, term: Term): void {
    const other = this.#leaders.get(term);
    if (other === node.id) return;
    if (other !== undefined) fail(node, `election safety: ${other} led term ${term} already`);
    this.#leaders.set(term, node.id);
    const { hardState } = node.disk;
    if (hardState.term < term || (hardState.term === term && hardState.vote !== node.id)) {
      fail(
        node,
        `leads term ${term}, but its disk has term ${hardState.term} and the vote ${hardState.vote}`,
      );
    }
    for (let i = node.log.prevIndex + 1; i <= this.committedIndex; i++) {
      // A late winner of an old term need not have entries that newer terms committed.
      if (this.#committedIn[i]! < term && node.log.get(i)?.id !== this.committed[i]!.id) {
        fail(node, `leader completeness: elected in ${term} without committed entry ${i}`);
      }
    }
  }

  /**
   * Checks state machine safety and, for the leader, that it only commits entries of its own term that are on a quorum
   * of disks (5.4.2). `configs`: the configurations that may have been in force. The right one may not be the newest,
   * because a leader can commit an entry and append the next configuration in one step (cluster seed 372922407).
   * `hasLed`: the node led this term before the step. It can commit an entry, fail to apply it and step down in one turn.
   */
  commitMoved(node: CheckedNode, from: Index, to: Index, configs: readonly Config[], hasLed = false): void {
    if (to < from) fail(node, `commit went back from ${from} to ${to}`);
    const { core } = node;
    const leads = hasLed || core.role === 'leader';
    if (leads && to > from) {
      const top = node.log.get(to)!;
      const onDisk = (id: NodeId): boolean => {
        const holder = node.peer(id);
        // An entry that a damaged disk has lost was there once. As long as the node does not vote, that is enough.
        return holder !== undefined && (holder.tainted === true || holder.disk.holds(to, top.id));
      };
      if (!configs.some((config) => isQuorum(config, onDisk)))
        fail(node, `committed ${to} without a quorum of disks`);
      if (node.log.get(to)!.term !== core.term) fail(node, `committed ${to} of an older term by counting`);
    }
    for (let i = Math.max(from, node.log.prevIndex) + 1; i <= to; i++) {
      const entry = node.log.get(i);
      if (!entry) fail(node, `committed ${i}, which it does not have`);
      const known = this.committed[i];
      if (known && known.id !== entry.id) fail(node, `state machine safety: entry ${i} differs`);
      if (!known) {
        if (!leads) fail(node, `follower knows of commit ${i} before any leader`);
        this.committed[i] = entry;
        this.#committedIn[i] = core.term;
        if (entry.kind === EntryKind.config) {
          const gone = this.#features.filter((feature) => !covers(entry.config?.features ?? [], feature));
          if (gone.length > 0) fail(node, `entry ${i} undoes the activation of ${gone.join(', ')}`);
          this.#features = entry.config?.features ?? [];
          this.#configs.push(i);
        }
      }
    }
  }

  /**
   * Checks that no term, vote or ack is sent before it is on the disk, and that a node casts one vote per term across
   * all restarts.
   */
  sent(node: CheckedNode, to: NodeId, m: Message): void {
    if ((m.kind === 'voteRequest' || m.kind === 'voteResponse') && m.pre) return;
    const { hardState } = node.disk;
    if (hardState.term < m.term)
      fail(node, `sent ${m.kind} of term ${m.term}, but the durable term is ${hardState.term}`);
    const votedFor = m.kind === 'voteRequest' ? node.id : m.kind === 'voteResponse' && m.granted ? to : 0;
    if (votedFor !== 0) {
      if (hardState.term === m.term && hardState.vote !== votedFor) {
        fail(
          node,
          `sent a vote for node ${votedFor} in term ${m.term}, but the durable vote is ${hardState.vote}`,
        );
      }
      const key = `${node.id}/${m.term}`;
      const before = this.#votes.get(key);
      if (before !== undefined && before !== votedFor) {
        fail(node, `voted for ${before} and ${votedFor} in term ${m.term}`);
      }
      this.#votes.set(key, votedFor);
    }
    if (m.kind === 'appendAck' && !m.rejected && m.match > node.disk.lastIndex) {
      fail(node, `acked ${m.match}, its disk ends at ${node.disk.lastIndex}`);
    }
    if (m.kind === 'append' && m.prevTerm < 0) fail(node, `sent an append after an unknown term`);
  }

  /** Checks that a snapshot contains the configuration that was in force at its index, not an older or newer one. */
  snapshotTaken(node: CheckedNode, meta: SnapshotMeta): void {
    const index = this.#configs.findLast((i) => i <= meta.index)!;
    if (meta.configIndex !== index)
      fail(node, `snapshot ${meta.index} with config ${meta.configIndex}, not ${index}`);
    if (meta.index > 0 && this.committed[meta.index]?.term !== meta.term)
      fail(node, `snapshot of another log`);
  }

  /** Returns the id of the entry at (index, term); 0 if no such entry was ever appended. */
  idOf(index: Index, term: Term): number {
    return this.#written.get(`${index}/${term}`)?.id ?? 0;
  }

  readAsked(token: number): void {
    this.#readFloors.set(token, this.committedIndex);
  }

  /** Checks linearizability: a read must see everything that was committed on any node before it was requested. */
  readConfirmed(node: CheckedNode, token: number, index: Index): void {
    const floor = this.#readFloors.get(token);
    if (floor === undefined) fail(node, `read ${token} settled twice`);
    if (index < floor) fail(node, `read at ${index}, but ${floor} was committed before it was asked`);
    this.#readFloors.delete(token);
  }

  readFailed(node: CheckedNode, token: number): void {
    if (!this.#readFloors.delete(token)) fail(node, `read ${token} settled twice`);
  }

  /** Called when the node crashed, so that the read will never be answered. */
  readDropped(token: number): void {
    this.#readFloors.delete(token);
  }

  /** Checks that a node that holds a lease knows of every committed entry. */
  checkLease(node: CheckedNode, nowMs: number): void {
    const { core } = node;
    const { leases, electionTimeoutMs } = core.state.options;
    if (leases !== true || core.role !== 'leader' || nowMs >= core.leaseUntil(() => electionTimeoutMs))
      return;
    if (core.commitIndex < this.committedIndex) {
      fail(
        node,
        `holds a read lease with commit index ${core.commitIndex}, but the cluster has committed entry ${this.committedIndex}`,
      );
    }
    this.leasesHeld++;
  }

  /** Checks that a leader's beliefs about its followers are true as long as they follow it. */
  checkLeader(node: CheckedNode): void {
    const { core, log } = node;
    if (core.role !== 'leader') return;
    for (const [id, pr] of core.state.progress) {
      if (pr.next <= pr.match) fail(node, `peer ${id}: next ${pr.next}, match ${pr.match}`);
      if (pr.match > log.lastIndex) fail(node, `peer ${id}: match ${pr.match} beyond the log`);
      const peer = node.peer(id);
      if (!peer || peer.tainted === true || peer.disk.hardState.term > core.term) continue;
      const entry = log.get(pr.match);
      if (entry && !peer.disk.holds(pr.match, entry.id)) {
        fail(node, `peer ${id}: match ${pr.match} is not on its disk`);
      }
    }
    const { voters, outgoing } = core.config;
    if (![...voters, ...outgoing].includes(node.id) && core.configIndex <= core.commitIndex) {
      if (!core.transferring) fail(node, 'leads after its removal without handing over');
    }
  }

  /**
   * Checks that the part of the log that a follower believes to match its leader's really does while that node leads:
   * acks and commitment depend on it.
   */
  checkFollower(node: CheckedNode): void {
    const { core, log } = node;
    const leader = core.role === 'follower' ? node.peer(core.leader) : undefined;
    if (leader?.core.role !== 'leader' || leader.core.term !== core.term) return;
    const { verifiedIndex } = core.state;
    const own = log.get(verifiedIndex);
    const other = leader.log.get(verifiedIndex);
    if (verifiedIndex > leader.log.lastIndex || (own && other && own.id !== other.id))
      fail(node, `entry ${verifiedIndex} is verified, but not that of leader ${leader.id}`);
  }

  /** Compares the core's view of its log with the simple model. */
  checkLog(node: CheckedNode): void {
    const { core, log } = node;
    if (core.lastIndex !== log.lastIndex || core.prevIndex !== log.prevIndex) {
      fail(node, `log ${core.prevIndex}…${core.lastIndex}, model ${log.prevIndex}…${log.lastIndex}`);
    }
    for (const i of [log.prevIndex, log.prevIndex + 1, log.lastIndex, core.commitIndex]) {
      if (core.termAt(i) !== log.termAt(i))
        fail(node, `entry ${i} has term ${core.termAt(i)}, but the model log has term ${log.termAt(i)}`);
    }
    for (let i = log.entries.length - 1; i >= 0; i--) {
      const e = log.entries[i]!;
      if (e.kind !== EntryKind.config) continue;
      if (core.configIndex !== e.index)
        fail(
          node,
          `uses the configuration of entry ${core.configIndex}, but the newest one is in entry ${e.index}`,
        );
      break;
    }
  }
}

/**
 * Whether the nodes for which `holds` is true are enough copies for a write. This is a separate implementation on
 * purpose: if the checker used the core's own rule, it would have the same faults.
 */
function isQuorum(config: Config, holds: (id: NodeId) => boolean): boolean {
  const { voters, outgoing, members, copies, zones = 1, outgoingCopies = Infinity } = config;
  const isMost = (ids: readonly NodeId[]): boolean => 2 * ids.filter(holds).length > ids.length;
  const reached = members.filter(({ id }) => voters.includes(id) && holds(id)).map(({ zone }) => zone);
  const isInZones = zones === 1 || new Set(reached.filter((zone) => zone !== undefined)).size >= zones;
  const isCopied = copies === undefined ? isMost(voters) : voters.filter(holds).length >= copies;
  const isKnown =
    outgoing.length === 0 || isMost(outgoing) || outgoing.filter(holds).length >= outgoingCopies;
  return isCopied && isInZones && isKnown;
}

export function fail(node: CheckedNode, what: string): never {
  throw new SafetyViolation(`node ${node.id}: ${what}`);
}
