import { compareLabels, labelText } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';
import { canWrite, votesNeeded } from '../../../core/quorum.ts';
import type { Config, Index, Member, NodeId } from '../../../core/types.ts';
import { throwIfAborted } from '../../../util/runtime.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import { type WaitLimits, waitUntil } from '../../0-base/loop/turn-loop.ts';
import { lacksFeatures } from '../../0-base/peers/peer-registry.ts';
import type { Activation } from './activation.ts';
import {
  changeConfig,
  changePending,
  isChanging,
  isInForce,
  mustLead,
  shownConfig,
  unknownAfter,
} from './config-change.ts';
import {
  configOf,
  type MembershipPlan,
  type MembershipTarget,
  planMembership,
  sameIds,
} from './membership-plan.ts';
import { aboutMissingVoters, canReplace, quorumOf } from './quorum-view.ts';
import type { SnapshotTransfers } from '../../3-apply-writes/snapshots/snapshot-transfers.ts';

export interface ChangeOptions {
  /** Work out and check the plan, ask new nodes who they are, but change nothing. */
  readonly dryRun?: boolean | undefined;
  /**
   * Allow a change that leaves too few voters that are alive and have disk space, or in which a moved member does not
   * answer.
   */
  readonly force?: boolean | undefined;
  /** Refuse the change if another configuration than this one is in force. */
  readonly expectedConfigIndex?: Index | undefined;
  /** Default: 60 s, extended for as long as a new node is still catching up. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface ChangeResult {
  /** False after a dry run that found something to do. */
  readonly done: boolean;
  /**
   * False if the members were already as requested. After a client's call, that does not always mean that another
   * caller made the change. The call may have made it itself, under a leader that was lost before it answered, and may
   * then have been repeated at the next leader.
   */
  readonly changed: boolean;
  readonly configIndex: Index;
  readonly config: Config;
  readonly plan: { readonly steps: readonly string[]; readonly warnings: readonly string[] };
}

export interface ChangeDeps extends Pick<
  CommonDeps,
  | 'id'
  | 'cluster'
  | 'incarnation'
  | 'registry'
  | 'introduce'
  | 'core'
  | 'loop'
  | 'electionTimeoutMs'
  | 'quiescence'
  | 'liveness'
  | 'reports'
> {
  readonly activation: Pick<Activation, 'activate' | 'objectionTo'>;
  /** Services may keep data outside the log, which must not be lost with a member that is removed. */
  readonly services: {
    checkRemoval(leaving: readonly NodeId[]): void;
    prepareRemoval(leaving: readonly NodeId[], waiting: WaitLimits): Promise<void>;
  };
  readonly space: Pick<SpaceGuard, 'low'>;
  readonly transfers: Pick<SnapshotTransfers, 'ackedBytesOf'>;
}

const DEFAULT_TIMEOUT_MS = 60_000;
/** Most rounds of catching up. A node that is still more than a moment behind after this many will never catch up. */
const MAX_ROUNDS = 10;

/** One change of the members, from the request to the new configuration in force. */
export class MembershipChange {
  readonly #deps: ChangeDeps;
  readonly #options: ChangeOptions;
  /** The configuration from which the next step is to start. */
  #base: { readonly members: readonly Member[]; readonly index: Index } = { members: [], index: 0 };
  readonly #waiting: { deadlineMs: number; readonly signal: AbortSignal | undefined };

  constructor(deps: ChangeDeps, options: ChangeOptions) {
    this.#deps = deps;
    this.#options = options;
    const deadlineMs = deps.loop.now + (options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    this.#waiting = { deadlineMs, signal: options.signal };
  }

  /** `targetOf` returns the new members, given those in force. It is called when no other change is in progress. */
  async run(targetOf: (config: Config) => MembershipTarget): Promise<ChangeResult> {
    const { core, quiescence, id: own, liveness, reports, space } = this.#deps;
    const { dryRun, expectedConfigIndex, force } = this.#options;
    await this.#begin(targetOf);
    if (core.termCommitted) await this.#settle();
    this.#checkStart(expectedConfigIndex);
    const plan = planMembership(core.config, targetOf(core.config));
    if (!plan.changes) return this.#result(plan, true, false);
    this.#base = { members: core.config.members, index: core.configIndex };
    const members = await probeMembers(this.#deps, plan, this.#options);
    await quiescence.confirmLiveness(this.#options.signal);
    if (force !== true) {
      checkVoters(plan, core.config, (id) => plan.joining.includes(id) || liveness.canVote(id));
      checkRoom(plan, core.config, (id) => !(id === own ? space : reports.of(id))?.low);
    }
    if (dryRun === true) return this.#result(plan, false, true);
    if (force !== true) this.#deps.services.checkRemoval(removedBy(plan, core.config));
    await this.#execute(plan, members);
    return this.#result(plan, true, true);
  }

  /** Waits until this leader can make the change. If writes wait, the error says what to do about it. */
  async #begin(targetOf: (config: Config) => MembershipTarget): Promise<void> {
    const { core } = this.#deps;
    const isReady = (): boolean => core.termCommitted || this.#letsTermBegin(targetOf);
    try {
      await this.#until('the leader to commit the first entry of its term', isReady);
    } catch (error) {
      const [why] = aboutMissingVoters(this.#deps);
      if (why === undefined || !CordwoodError.is(error) || error.code !== 'TIMEOUT') throw error;
      const { code, message, outcome } = error;
      throw new CordwoodError(code, `${message}: ${why.message}`, { outcome, cause: error });
    }
  }

  /**
   * Whether this leader's term can begin only after this change. The term begins with a write, and that may need more
   * voters than are up. The change must then not wait for the term.
   */
  #letsTermBegin(targetOf: (config: Config) => MembershipTarget): boolean {
    const { core, liveness } = this.#deps;
    const { config } = core;
    const isUp = (id: NodeId): boolean => liveness.canVote(id);
    if (config.outgoing.length > 0 || canWrite(config, isUp)) return false;
    return isWayOut(planMembership(config, targetOf(config)), config, isUp);
  }

  /**
   * Waits a moment for the end of a change that is already in the log. A new leader finishes the change that its
   * predecessor began. Usually that is this very change, and the client that requested it is repeating its request.
   */
  async #settle(): Promise<void> {
    const { core, electionTimeoutMs, loop } = this.#deps;
    const { deadlineMs, signal } = this.#waiting;
    const limits = { deadlineMs: Math.min(deadlineMs, loop.now + electionTimeoutMs), signal };
    try {
      await this.#until('the membership change in progress', () => !isChanging(core), limits);
    } catch (error) {
      throw CordwoodError.is(error) && error.code === 'TIMEOUT' ? changePending() : error;
    }
  }

  #checkStart(expectedConfigIndex: Index | undefined): void {
    const { core } = this.#deps;
    if (expectedConfigIndex !== undefined && expectedConfigIndex !== core.configIndex) {
      throw new CordwoodError(
        'CONFIG_MISMATCH',
        `the current configuration has index ${core.configIndex}, not the ` +
          `expected ${expectedConfigIndex}: check the members, and retry`,
      );
    }
    if (core.termCommitted ? isChanging(core) : core.config.outgoing.length > 0) throw changePending();
  }

  /**
   * Returns the index of the configuration in force, if it has the members of `#base`. The leader writes configurations
   * of its own at any time, to activate a feature or to record a service's decision. These keep the very list of members.
   *
   * @throws CordwoodError `CONFIG_MISMATCH`: this node has lost leadership and got it back, and another leader has made a
   * change, which the plan would undo
   */
  async #baseIndex(): Promise<Index> {
    const { core } = this.#deps;
    const { index, members } = this.#base;
    if (core.configIndex === index) return index;
    if (core.config.members === members) await this.#settle();
    if (core.config.members === members) return core.configIndex;
    mustLead(core);
    throw new CordwoodError(
      'CONFIG_MISMATCH',
      'another membership change was made first: check the members, and retry',
    );
  }

  async #execute(plan: MembershipPlan, members: readonly Member[]): Promise<void> {
    const { core, loop } = this.#deps;
    if (plan.joining.length > 0) {
      const old = core.config;
      const learners = [...old.learners, ...plan.joining];
      const joined = { voters: old.voters, learners, members };
      await changeConfig(core, loop, joined, await this.#baseIndex(), this.#waiting);
      this.#base = { members: core.config.members, index: core.configIndex };
    }
    try {
      await this.#changeVoters(plan, members);
    } catch (error) {
      if (plan.joining.length === 0 || !CordwoodError.is(error)) throw error;
      // The new nodes have joined, whatever happened to the rest. The caller must not treat this as an error after
      // which it can simply ask another node.
      throw unknownAfter(error, `${plan.joining.join(', ')} joined as learners`);
    }
  }

  async #changeVoters(plan: MembershipPlan, members: readonly Member[]): Promise<void> {
    const { core, quiescence, liveness, loop, services } = this.#deps;
    for (const id of plan.promoted) await this.#catchUp(id);
    const isForced = this.#options.force === true;
    for (;;) {
      mustLead(core);
      const { term } = core;
      // Services hand over their data after the catch-up, because the new nodes may be the only ones that
      // stay.
      if (!isForced) await services.prepareRemoval(removedBy(plan, core.config), this.#waiting);
      await quiescence.confirmLiveness(this.#options.signal);
      mustLead(core);
      // Check again, because time has passed since the plan was made.
      if (!isForced) checkVoters(plan, core.config, (id) => liveness.canVote(id));
      if (isInForce(core, plan)) return;
      const baseIndex = await this.#baseIndex();
      // The services' hand-over is valid only in its term: an intervening leader may have let the leaving
      // members accept changes again.
      if (core.term === term) return changeConfig(core, loop, { ...plan, members }, baseIndex, this.#waiting);
    }
  }

  /**
   * Waits until a node is so close behind that it catches up with new entries within an election timeout (dissertation
   * 4.2.1). Otherwise commits would wait for it once it has a vote.
   */
  async #catchUp(id: NodeId): Promise<void> {
    const { core, liveness, loop, electionTimeoutMs, transfers } = this.#deps;
    let best = { match: -1, bytes: 0 };
    const has = (index: Index): boolean => {
      const [match, bytes] = [core.progressOf(id)?.match ?? 0, transfers.ackedBytesOf(id)];
      // Progress extends the deadline, also for the later steps. A snapshot transfer that restarts does not
      // count as progress.
      if ((match > best.match || bytes > best.bytes) && this.#options.timeoutMs === undefined)
        this.#waiting.deadlineMs = loop.now + DEFAULT_TIMEOUT_MS;
      best = { match, bytes: Math.max(bytes, best.bytes) };
      // Wait for the control lane too. Otherwise a node that has just reconnected would be refused as
      // unreachable.
      return match >= index && !liveness.isConnecting(id);
    };
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const startMs = loop.now;
      const { lastIndex } = core;
      await this.#until(`node ${id} to catch up (no voter was changed)`, () => has(lastIndex));
      if (loop.now - startMs < electionTimeoutMs) return;
    }
    throw new CordwoodError('TIMEOUT', `node ${id} cannot keep up with the write rate; no voter was changed`);
  }

  /** Waits until `done` returns true, as long as this node leads. */
  #until(what: string, done: () => boolean, waiting: WaitLimits = this.#waiting): Promise<void> {
    const { core, loop } = this.#deps;
    const leadsAndIsDone = (): boolean => {
      mustLead(core);
      throwIfAborted(waiting.signal);
      return done();
    };
    return waitUntil(loop, leadsAndIsDone, waiting, `timed out waiting for ${what}`);
  }

  #result(plan: MembershipPlan, done: boolean, changed: boolean): ChangeResult {
    const { core } = this.#deps;
    const { steps, warnings } = plan;
    const config = shownConfig(core.config);
    return { done, changed, configIndex: core.configIndex, config, plan: { steps, warnings } };
  }
}

/**
 * Refuses a plan that gives a vote to a node that cannot use it, because the next failure might then stop the cluster.
 * Also refuses a plan that leaves too few working voters.
 *
 * @throws CordwoodError `UNREACHABLE`, `WOULD_LOSE_QUORUM`
 */
export function checkVoters(plan: MembershipPlan, config: Config, canVote: (id: NodeId) => boolean): void {
  const absent = plan.promoted.filter((id) => !canVote(id));
  if (absent.length > 0) {
    const verb = absent.length === 1 ? 'does' : 'do';
    throw new CordwoodError(
      'UNREACHABLE',
      `${namedNodes(absent)} ${verb} not answer, or cannot vote yet, ` +
        'and would be unavailable as a voter; no voter was changed',
    );
  }
  const dead = plan.voters.filter((id) => !canVote(id));
  const next = configOf(plan);
  if (canReplace(config, next, canVote)) return;
  const count = plan.voters.length;
  const needed = Math.max(votesNeeded(count, next.copies), next.copies ?? 0);
  if (count - dead.length >= needed) {
    const message =
      `writes need copies in ${plan.zones} zones, and ${namedNodes(dead)} ` +
      'cannot be reached: no write could be committed';
    throw new CordwoodError('WOULD_LOSE_QUORUM', message);
  }
  throw new CordwoodError(
    'WOULD_LOSE_QUORUM',
    `${needed} of the ${count} voters must be up and intact, but ${namedNodes(dead)} cannot be reached, ` +
      `or ${dead.length === 1 ? 'is' : 'are'} in quarantine: the cluster would lose its quorum`,
  );
}

function removedBy({ voters, learners }: MembershipPlan, { members }: Config): NodeId[] {
  return members.map(({ id }) => id).filter((id) => !voters.includes(id) && !learners.includes(id));
}

/** Whether a plan keeps the members and lowers the quorum settings so far that the remaining voters suffice. */
function isWayOut(plan: MembershipPlan, config: Config, isUp: (id: NodeId) => boolean): boolean {
  const { learners, probe, voters } = plan;
  const keepsMembers =
    probe.length === 0 && sameIds(voters, config.voters) && sameIds(learners, config.learners);
  return keepsMembers && canReplace(config, configOf(plan), isUp);
}

/**
 * Refuses a plan after which no write would be accepted because too many voters have nearly full disks, unless that is
 * already the case.
 *
 * @throws CordwoodError `WOULD_LOSE_QUORUM`
 */
function checkRoom(plan: MembershipPlan, config: Config, hasRoom: (id: NodeId) => boolean): void {
  const next = configOf(plan);
  if (canWrite(next, hasRoom) || !canWrite({ ...config, outgoing: [] }, hasRoom)) return;
  const full = plan.voters.filter((id) => !hasRoom(id));
  const disks = `the disk${full.length === 1 ? '' : 's'} of ${namedNodes(full)} ${full.length === 1 ? 'is' : 'are'}`;
  throw new CordwoodError(
    'WOULD_LOSE_QUORUM',
    `${quorumOf(next).copies} of the ${plan.voters.length} voters must have ` +
      `free disk space, but ${disks} nearly full: all writes would be refused`,
  );
}

const PROBE_TIMEOUT_MS = 3_000;

/** Advice for a node that `member add` does not accept. Its number may be one that other nodes already know. */
const AS_JOINING = 'start it with --join, an empty directory and an ID that was never used';

/** Asks the new and the moved nodes of a plan who they are. Returns the members, completed with the answers. */
async function probeMembers(
  deps: ChangeDeps,
  plan: MembershipPlan,
  options: ChangeOptions,
): Promise<Member[]> {
  const incarnations = new Map<NodeId, string>();
  await Promise.all(
    plan.probe.map(async (member) => {
      try {
        incarnations.set(member.id, await probeOne(deps, member, plan, options.signal));
      } catch (error) {
        // A joining node must identify its directory, so that no other node can use its id afterwards.
        if (options.force !== true || plan.joining.includes(member.id)) throw error;
        if (!CordwoodError.is(error) || error.code !== 'UNREACHABLE') throw error;
      }
    }),
  );
  return plan.members.map((member) => {
    // Joining nodes have never met a member that has been there since the cluster began. If it loses its directory, they must
    // be able to distinguish the new one from the one that voted.
    const met = member.id === deps.id ? deps.incarnation : deps.registry.incarnationOf(member.id);
    const incarnation = incarnations.get(member.id) ?? member.incarnation ?? met;
    return incarnation === undefined ? member : { ...member, incarnation };
  });
}

async function probeOne(
  deps: ChangeDeps,
  member: Member,
  plan: MembershipPlan,
  signal: AbortSignal | undefined,
): Promise<string> {
  const { cluster, registry, introduce } = deps;
  const where = `at ${member.peerAddress}`;
  let who: Introduction;
  try {
    who = await introduce(member.peerAddress, PROBE_TIMEOUT_MS, signal);
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'PROTOCOL_ERROR') throw error;
    const message = `node ${member.id} needs its peer address; ${error.message}`;
    throw new CordwoodError('BAD_OPTION', message, { cause: error });
  }
  if (compareLabels(cluster, who) === 'other') {
    const message = `the node ${where} belongs to cluster ${labelText(who)}, but this cluster is ${labelText(cluster)}`;
    const advice = plan.joining.includes(member.id) ? `: ${AS_JOINING}` : '';
    throw new CordwoodError('WRONG_CLUSTER', message + advice);
  }
  if (who.nodeId !== member.id) {
    throw new CordwoodError('WRONG_NODE', `node ${who.nodeId} answers ${where}, not node ${member.id}`);
  }
  const objection = registry.objectionTo(member.id, who.incarnation);
  if (objection !== null) throw objection;
  const refusal = lacksFeatures(registry.config, member.id, who.features ?? []);
  if (refusal !== null) throw new CordwoodError(refusal.code, refusal.message);
  // The node may have its data from a leader of this cluster that was lost before the node's addition was committed.
  const isKnown = registry.incarnationOf(member.id) === who.incarnation;
  if (plan.joining.includes(member.id) && !who.empty && !isKnown) {
    throw new CordwoodError('NOT_EMPTY', `node ${member.id} ${where} already has data: ${AS_JOINING}`);
  }
  return who.incarnation;
}
