import { MAX_ADMIN_WAIT_MS } from '../../protocol/constants.ts';
import type { Explanation } from '../node/status/explain.ts';
import type { ActivationResult } from '../node/members/activation.ts';
import type { ChangeResult } from '../node/members/membership-change.ts';
import type { MembershipTarget } from '../node/members/membership-plan.ts';
import type { QuorumSettings } from '../node/members/quorum-settings.ts';
import type { MembersView } from '../node/status/status.ts';
import type { DiscardResult } from '../node/repair/loss/discard-lost.ts';
import type { VacuumOptions, VacuumResult } from '../node/vacuum/cluster-vacuum.ts';
import type { CallOptions, CommandOptions } from './options.ts';
import type { AdminRoute } from './calls/routes.ts';
import type { WorkFilter, WorkList } from '../../protocol/client/work-list.ts';

export interface ChangeCallOptions extends CommandOptions {
  /** Check and return the plan, but change nothing. */
  readonly dryRun?: boolean | undefined;
  /** Proceed even if too few voters would be alive or have disk space, or if a moved member does not answer. */
  readonly force?: boolean | undefined;
  /** Refuse with `CONFIG_MISMATCH` if another configuration is in force. */
  readonly expectedConfigIndex?: number | undefined;
}

export interface NewMember {
  readonly id: number;
  /** `host:port` where the other nodes reach it. */
  readonly address: string;
  /** Keep the node a learner: it stores the log but does not vote. Default false. */
  readonly learner?: boolean | undefined;
  /** The place that may fail as a whole together with this node, such as a rack or a data center. */
  readonly zone?: string | undefined;
}

/** A member's new address or zone. What is left out stays unchanged. */
export interface MemberPlace {
  readonly id: number;
  readonly peerAddress?: string | undefined;
  readonly zone?: string | undefined;
}

/** The quorum settings, while the members stay the same. */
export interface QuorumChange extends QuorumSettings {
  /** New zones, and new addresses of members that have moved. */
  readonly members?: readonly MemberPlace[] | undefined;
}

export interface ReplacementNode {
  /** Number of the new node. Default: the only node that waits to be added. */
  readonly by?: number | undefined;
  /** `host:port` where the other nodes reach it. Default: the address that the node announces while it waits. */
  readonly address?: string | undefined;
}

type Send = (request: object, route: AdminRoute, options: CallOptions | undefined) => Promise<unknown>;

/** How long a change may take before the client gives up, unless the call says otherwise. */
const CHANGE_TIMEOUT_MS = 60_000;

/**
 * Manages the members and the leader of a cluster. It is safe to repeat a change: steps that are already done are skipped,
 * and the answer describes the final state. With an `idempotencyKey`, a repeat gets the first answer instead, and cannot
 * undo a later change.
 *
 * Errors besides those of every call: `CHANGE_PENDING`, `CONFIG_MISMATCH`, `WOULD_LOSE_QUORUM`, `ID_RETIRED`,
 * `NOT_EMPTY`, `UNREACHABLE`, `WRONG_CLUSTER`, `WRONG_NODE`, `BAD_OPTION`.
 *
 * @example
 * const { plan } = await client.admin.add({ id: 4, address: '10.0.0.4:12379' }, { dryRun: true });
 * console.log(plan.steps.join('\n'));
 */
export class ClusterAdmin {
  readonly #send: Send;

  /** @internal Use `client.admin`. */
  constructor(send: Send) {
    this.#send = send;
  }

  /** Resolves to the members as the connected node knows them. */
  members(options?: CallOptions): Promise<MembersView> {
    return this.#send({ op: 'members' }, 'adminQuestion', options) as Promise<MembersView>;
  }

  /** Explains why there is no leader, why writes wait and which peers lag, as the connected node sees it. */
  explain(options?: CallOptions): Promise<Explanation> {
    return this.#send({ op: 'explain' }, 'adminQuestion', options) as Promise<Explanation>;
  }

  /** Lists the queues of all data types as the leader sees them, with their workers and troubles, the worst first. */
  work(filter: WorkFilter = {}, options?: CallOptions): Promise<WorkList> {
    return this.#send({ ...filter, op: 'work' }, 'adminQuestion', options) as Promise<WorkList>;
  }

  /** Adds a node that was started with `--join`. Resolves once it has caught up and votes (unless it is a learner). */
  add(member: NewMember, options?: ChangeCallOptions): Promise<ChangeResult> {
    return this.#change({ op: 'add', ...member }, options);
  }

  /** Turns a learner into a voter once it has caught up. */
  promote(id: number, options?: ChangeCallOptions): Promise<ChangeResult> {
    return this.#change({ op: 'promote', id }, options);
  }

  /** Removes a member permanently. Its number cannot be used again. */
  remove(id: number, options?: ChangeCallOptions): Promise<ChangeResult> {
    return this.#change({ op: 'remove', id }, options);
  }

  /**
   * Puts a new node in the place of member `id`, which is removed permanently: first as a learner, and once it has caught
   * up, both change in one step. The new node is the one that waits to be added, unless `replacement` names it.
   */
  replace(id: number, replacement: ReplacementNode = {}, options?: ChangeCallOptions): Promise<ChangeResult> {
    return this.#change({ op: 'replace', id, ...replacement }, options);
  }

  /**
   * Replaces the whole list of members, or changes only the quorum settings.
   *
   * @example
   * await client.admin.set({ copies: 2 });
   */
  set(target: MembershipTarget | QuorumChange, options?: ChangeCallOptions): Promise<ChangeResult> {
    return this.#change({ op: 'set', ...target }, options);
  }

  /**
   * Finalizes an upgrade: activates every feature of the nodes' version. After that, no node can go back to a version without
   * them. Fails with `UNSUPPORTED` while a member is older or out of reach.
   */
  activateFeatures(options?: CommandOptions & Pick<ChangeCallOptions, 'dryRun'>): Promise<ActivationResult> {
    return this.#change({ op: 'activate' }, options);
  }

  /**
   * Removes deleted data from the disks of all members now, by rewriting their files. The result says which members are
   * done within the time limit. To wait for the others, call this again with the result's `index`.
   */
  vacuum({ index, ...options }: CommandOptions & Pick<VacuumOptions, 'index'> = {}): Promise<VacuumResult> {
    return this.#change({ op: 'vacuum', index }, options);
  }

  /**
   * Gives up the pages of keys and the jobs that no member can read, so that they count as absent. Fails
   * with `UNREACHABLE` while a member is down that may have a copy.
   */
  discardLost(options?: CommandOptions & Pick<ChangeCallOptions, 'dryRun'>): Promise<DiscardResult> {
    // A second attempt would report that nothing was lost.
    return this.#change({ op: 'discard' }, options, options?.dryRun !== true);
  }

  /** Transfers leadership to `target`, or to the most up-to-date voter. Resolves to the id of the new leader. */
  async transferLeadershipTo(target?: number, options?: CommandOptions): Promise<number> {
    // Without a target, a second attempt would move leadership on once more.
    const route = target === undefined ? 'adminOnce' : 'adminChange';
    const answer = await this.#send({ op: 'transfer', target }, route, options);
    return (answer as { leader: number }).leader;
  }

  /** @deprecated Use `transferLeadershipTo`, which a node has under the same name. */
  transferLeadership(target?: number, options?: CommandOptions): Promise<number> {
    return this.transferLeadershipTo(target, options);
  }

  /** @deprecated Use `transferLeadershipTo`. */
  transfer(target?: number, options?: CommandOptions): Promise<number> {
    return this.transferLeadershipTo(target, options);
  }

  #change<Result = ChangeResult>(
    request: object,
    options: ChangeCallOptions = {},
    isOnce = false,
  ): Promise<Result> {
    const { dryRun, force, expectedConfigIndex, timeoutMs = CHANGE_TIMEOUT_MS, ...call } = options;
    const whole = {
      ...request,
      // Passed on unchanged, because the node refuses values that are not boolean.
      dryRun,
      force,
      expectedConfigIndex,
      // The node gives up a little earlier than the client, so that its answer can say how far the change got.
      timeoutMs: Math.min(MAX_ADMIN_WAIT_MS, Math.max(1, Math.floor(timeoutMs * 0.9))),
    };
    // A change with `expectedConfigIndex` is sent once, because a second attempt would conflict with the first.
    const route = expectedConfigIndex === undefined && !isOnce ? 'adminChange' : 'adminOnce';
    return this.#send(whole, route, { ...call, timeoutMs }) as Promise<Result>;
  }
}
