import { setMaxListeners } from 'node:events';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import { canElect, isVoter } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import { namedNodes } from '../../../util/text.ts';
import type { AddedAnswer } from '../../0-base/peers/joining-nodes.ts';
import { STOPPING, type WaitLimits } from '../../0-base/loop/turn-loop.ts';
import { isChanging } from '../../4-serve-requests/members/config-change.ts';
import type { ReplicaSlot } from '../../0-base/options/node-options.ts';
import type {
  NodeService,
  ServiceDefinition,
  ServiceDeps,
} from '../../4-serve-requests/services/node-service.ts';
import { LastReplica } from './last-replica.ts';
import { Locator } from './locator.ts';
import { LEAST_VOTERS } from './next-changes.ts';
import { LEAVE_LIMIT, Steering } from './steering.ts';
import { UnusedDirectories } from './unused-directories.ts';

/** The times below are counted in election timeouts. */
const LOOK_EVERY = 0.25;
const ASK_EVERY = 0.02;
const TELL_LIMIT = 0.25;

/** Returns the service that runs the autopilot on the node of a replica. */
export function autopilotService(slot: ReplicaSlot): ServiceDefinition {
  return { name: 'autopilot', create: (node) => new Autopilot(node, slot) };
}

/**
 * Does for identical replicas what an operator does for numbered nodes. On every node it finds the other members, waits
 * for its vote before the node counts as ready, and gives that vote up before the node stops. `Steering` makes the
 * changes on the leader.
 */
class Autopilot implements NodeService {
  readonly #deps: ServiceDeps;
  readonly #slot: ReplicaSlot;
  readonly #closed = new AbortController();
  readonly #locator: Locator;
  readonly #steering: Steering;
  readonly #lastReplica: LastReplica;
  readonly #unused: UnusedDirectories;
  /** Set permanently when the node first has the role that it is going to have. */
  #isSettled = false;
  /** When to check next whether the replica would be of more use with another directory. */
  #uselessAtMs: number;
  #loggedAdvice: string | null = null;
  #cancelTimer: () => void = () => undefined;

  constructor(deps: ServiceDeps, slot: ReplicaSlot) {
    this.#deps = deps;
    this.#slot = slot;
    // All members are asked at once.
    setMaxListeners(0, this.#closed.signal);
    this.#locator = new Locator(deps, slot);
    this.#steering = new Steering(deps, { slot, locator: this.#locator, signal: this.#closed.signal });
    this.#lastReplica = new LastReplica(deps, slot);
    this.#unused = new UnusedDirectories(deps, slot);
    this.#uselessAtMs = deps.runtime.now() + slot.replaceAfterMs;
    deps.registry.locator = this.#locator;
    deps.joiningNodes.listen((request) => this.#answer(request));
  }

  async start(): Promise<void> {
    this.#noteVoters();
    this.#lookLater();
    this.#locator.announce(this.#closed.signal).catch(this.#deps.failed);
  }

  stop(): void {
    this.#noteVoters();
    this.#closed.abort();
    this.#cancelTimer();
  }

  close(): Promise<void> {
    return this.#lastReplica.close();
  }

  peerUp(peer: NodeId): void {
    this.#locator.noteReturn(peer);
    this.#steering.noteReturn(peer);
    // A new learner may be needed as a voter at once, which depends on whether it shares the volume.
    this.#slot.refresh();
  }

  /**
   * Waits until the node votes, or the leader says that it needs no vote. A rolling update stops the next replica when
   * this one is ready, and may wipe it: with one vote missing already, that would cost the majority permanently.
   */
  async ready({ deadlineMs, signal }: WaitLimits): Promise<void> {
    const { electionTimeoutMs, id, runtime } = this.#deps;
    while (!this.#isSettled && !(await this.#hasFinalRole(deadlineMs))) {
      throwIfAborted(signal);
      if (this.#closed.signal.aborted) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
      if (runtime.now() >= deadlineMs)
        throw new CordwoodError(
          'TIMEOUT',
          `node ${id} has caught up, but has not been promoted to voter yet`,
        );
      await pause(runtime, ASK_EVERY * electionTimeoutMs, signal);
    }
    this.#isSettled = true;
  }

  /**
   * Stays until the leader has given this node's vote to a replica that keeps running, or says that there is
   * none. A rolling deployment ends all old replicas sooner than silence would show that they are gone. A
   * learner asks, too, because it might be about to get a vote.
   */
  async leave(): Promise<void> {
    await this.#lastReplica.close();
    const { electionTimeoutMs, id, runtime } = this.#deps;
    const deadlineMs = runtime.now() + LEAVE_LIMIT * electionTimeoutMs;
    if (!isVoter(this.#deps.core.config, id) || this.#isWorthStaying()) {
      // Any member may lead next, and must not give this node a vote just before it stops.
      this.#steering.noteLeaving(id);
      await this.#tellAll({ leaves: id });
    }
    while (this.#isWorthStaying() && runtime.now() < deadlineMs && !this.#closed.signal.aborted) {
      if ((await this.#askLeader({ leaves: id }, deadlineMs))?.mayLeave === true) break;
      await pause(runtime, ASK_EVERY * electionTimeoutMs);
    }
    this.#steering.halt();
    this.#slot.noteStop();
    await this.#tellAll({ stops: id });
  }

  /** Reports the problems that the replicas cannot repair automatically. */
  findings(): Finding[] {
    const { core, liveness } = this.#deps;
    const messages = this.#steering.refusals;
    const silent = core.config.voters.filter((id) => !liveness.isLive(id));
    if (core.leader === 0 && 2 * silent.length >= core.config.voters.length && silent.length > 0)
      messages.push(
        `no replica can become a voter while the voters ${silent.join(', ')} are ` +
          'unreachable: start replicas with their data. If that data is lost, stop ' +
          'all replicas and run cordwood recover (docs/recovery.md, “Quorum lost”)',
      );
    const advice = this.#adviceOnClosedVoters();
    if (advice !== null) messages.push(advice);
    return [
      ...messages.map((message) => warning('members', 'REPLICAS', message)),
      ...this.#unused.findings(),
    ];
  }

  /** Says how to scale down, if voters have been closed for a while and are needed for a majority. */
  #adviceOnClosedVoters(): string | null {
    const { core } = this.#deps;
    if (core.leader !== 0) return null;
    const closed = core.config.voters.filter(
      (id) => this.#locator.hasStopped(id) && !this.#locator.isExcused(id),
    );
    if (closed.length === 0 || canElect(core.config, (id) => !closed.includes(id))) return null;
    const areOnVolume = closed.every((id) => this.#slot.hasStopped(id));
    if (areOnVolume && this.#slot.standIns !== null) return null;
    const cure = areOnVolume
      ? 'pass a function that creates the machine as `machine`, and restart this replica'
      : 'start the closed replicas again, restart all replicas with a `cluster` that lists ' +
        'only the replicas to keep, and close the others when they are no longer voters';
    return (
      `a majority of the voters was closed (${namedNodes(closed)}). They remain voters, ` +
      'because scaling down cannot be distinguished from stopping the whole cluster. To ' +
      `continue with fewer replicas, ${cure} (docs/replicas.md, “Scaling down to one”)`
    );
  }

  async #hasFinalRole(deadlineMs: number): Promise<boolean> {
    const { core, id } = this.#deps;
    if (!this.#locator.isKnownHere) return false;
    if (isVoter(core.config, id)) return !isChanging(core);
    const answer = await this.#askLeader({ settles: id }, deadlineMs);
    // A leader without autopilot omits `isSettled`, and never promotes a learner.
    return answer !== null && answer.isSettled !== false && !isVoter(answer.config, id);
  }

  /** Whether a change of the voters is possible that needs this node, or would help those that stay. */
  #isWorthStaying(): boolean {
    const { connected, core, id } = this.#deps;
    const { config, leader } = core;
    const isUp = (member: NodeId): boolean => member === id || connected.has(member);
    if (leader === 0 && !canElect(config, isUp)) return false;
    if (!isVoter(config, id)) return leader !== 0 || isChanging(core);
    if (config.outgoing.length > 0) return true;
    if (this.#slot.hasSuccessor) return false;
    // The member that stays may already have been promoted, in which case the test for learners below would
    // miss it.
    if (this.#steering.isMemberLeftBehind) return true;
    return config.learners.some(isUp) || this.#steering.expectsLearner || config.voters.length > LEAST_VOTERS;
  }

  /** Resolves when the leader and the connected members have the news, or have had time enough. */
  async #tellAll(news: IntroduceRequest): Promise<void> {
    const { askMember, electionTimeoutMs } = this.#deps;
    const limitMs = TELL_LIMIT * electionTimeoutMs;
    // Just after a partition, a node hears its leader before its own connection is back.
    const addresses = new Set([this.#locator.reached, this.#leaderAddress ?? []].flat());
    await Promise.allSettled([...addresses].map((address) => askMember(address, limitMs, undefined, news)));
  }

  get #leaderAddress(): string | null {
    const { config, leader } = this.#deps.core;
    const member = config.members.find(({ id }) => id === leader);
    return member === undefined || leader === this.#deps.id ? null : this.#locator.addressOf(member);
  }

  /** Resolves to null if no leader is known, or it does not answer. */
  async #askLeader(
    request: IntroduceRequest,
    deadlineMs: number,
  ): Promise<(AddedAnswer & Pick<Introduction, 'config'>) | null> {
    const { askMember, core, electionTimeoutMs, id, runtime } = this.#deps;
    if (core.leader === id) return { ...this.#answer(request), config: core.config };
    const address = this.#leaderAddress;
    const limitMs = Math.max(1, Math.min(electionTimeoutMs, deadlineMs - runtime.now()));
    return address === null
      ? null
      : askMember(address, limitMs, this.#closed.signal, request).catch(() => null);
  }

  #answer({ claim, leaves, settles, stops, waits }: IntroduceRequest): AddedAnswer {
    const isKnown =
      waits !== undefined && this.#deps.registry.objectionTo(waits.id, waits.incarnation) === null;
    if (isKnown && this.#deps.core.config.members.some(({ id }) => id === waits.id))
      this.#locator.heardFrom(waits.id, waits.peerAddress);
    const joining = claim ?? waits;
    if (joining !== undefined) this.#steering.expect(joining.id);
    if (stops !== undefined) this.#locator.noteStop(stops);
    return {
      ...(waits === undefined ? {} : { stopped: this.#locator.stopped, reached: this.#locator.reached }),
      ...(leaves === undefined ? {} : { mayLeave: this.#steering.mayLeave(leaves) }),
      ...(settles === undefined ? {} : { isSettled: this.#steering.isSettled(settles) }),
    };
  }

  #noteVoters(): void {
    const { core, incarnation } = this.#deps;
    this.#slot.noteVoters(core.config, core.configIndex, incarnation);
  }

  #lookLater(): void {
    const { electionTimeoutMs, runtime } = this.#deps;
    this.#cancelTimer = runtime.timer(LOOK_EVERY * electionTimeoutMs, () => {
      this.#lookLater();
      this.#look();
    });
  }

  #look(): void {
    const { failed, registry } = this.#deps;
    const evicted = registry.eviction;
    if (evicted !== null) {
      failed(new CordwoodError(evicted.code, evicted.message));
      return;
    }
    this.#noteVoters();
    this.#locator.sweep();
    this.#steering.look();
    this.#lastReplica.look();
    const advice = this.#adviceOnClosedVoters();
    if (advice !== null && advice !== this.#loggedAdvice) this.#deps.logger.warn({}, advice);
    this.#loggedAdvice = advice;
    Promise.all([this.#giveWayToVoter(), this.#unused.look()]).catch((err: unknown) =>
      this.#deps.logger.warn({ err }, 'cannot read the data volume'),
    );
  }

  /**
   * Stops a learner whose cluster has no leader while the directory of a voter lies unused beside it. A running node
   * cannot become another one, but the process that replaces this one takes that directory.
   */
  async #giveWayToVoter(): Promise<void> {
    const { connected, core, electionTimeoutMs, failed, id, runtime } = this.#deps;
    const isUseless = (): boolean =>
      core.leader === 0 &&
      !isVoter(core.config, id) &&
      (core.config.voters.length === 0 || !canElect(core.config, (member) => connected.has(member)));
    if (!isUseless()) this.#uselessAtMs = runtime.now() + this.#slot.replaceAfterMs;
    if (runtime.now() < this.#uselessAtMs) return;
    this.#uselessAtMs = runtime.now() + electionTimeoutMs;
    if (!(await this.#slot.isVoterWaiting()) || !isUseless()) return;
    const message = `node ${id} is not a voter, and its volume has a voter's data directory that no replica is using`;
    failed(
      new CordwoodError('NO_LEADER', `${message}. Restart this replica so that it takes over that directory`),
    );
  }
}
