import type { IntroduceRequest, Introduction, JoiningNode } from '../../../../protocol/peer/introduction.ts';
import { isMember, isVoter } from '../../../core/quorum.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import { type Finding, info } from '../../../util/finding.ts';
import type { Logger } from '../../../util/logger.ts';
import { pause, type Runtime } from '../../../util/runtime.ts';
import { shellCommand } from '../../../util/text.ts';
import { joinCommand } from '../options/join-advice.ts';
import { askMembers, type Introduce } from './introduce.ts';
import type { PeerMemory, PeerRegistry } from './peer-registry.ts';

/** Remembers which ids were given to new nodes. Survives restarts. */
export interface IdMemory {
  /** The highest id that was given to a new node; 0 if none was. */
  readonly highestGiven: NodeId;
  /** Gives an id to a new data directory, durably, unless another directory has it. Throws if the disk fails. */
  give(id: NodeId, incarnation: string): boolean;
}

interface JoiningNodesDeps {
  readonly id: NodeId;
  readonly core: Pick<RaftCore, 'config' | 'commitIndex'>;
  readonly registry: Pick<PeerRegistry, 'eviction' | 'incarnationOf'>;
  readonly memory: PeerMemory & IdMemory;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

/** The fields of an introduction that only the autopilot of a replica gives. */
export type AddedAnswer = Pick<Introduction, 'mayLeave' | 'isSettled' | 'stopped' | 'reached'>;

/** Receives each request for an introduction, and may add fields to the answer. */
type RequestListener = (request: IntroduceRequest) => AddedAnswer;

/** Time between two announcements of a node that waits to be added. */
export const ANNOUNCE_MS = 1_000;
/**
 * After this long without an announcement, a node counts as no longer waiting. Two of its announcements may have been
 * lost.
 */
const SILENT_MS: number = 3.5 * ANNOUNCE_MS;
/** For this long after its last announcement, a learner can still finish an interrupted replacement. */
const RECENT_MS = 600_000;
const MAX_WAITING = 64;
/** The highest id that `cordwood start` accepts. */
const MAX_ID = 1_000_000;

/**
 * A member's knowledge about nodes that are not members yet: the ids they were given, and which of them wait to be
 * added.
 *
 * An id belongs to a new node when a majority of the voters has given it (claim-id.ts). So no leader is needed,
 * and no two nodes get the same one.
 */
export class JoiningNodes {
  readonly #parts: JoiningNodesDeps;
  readonly #waiting = new Map<string, { readonly node: JoiningNode; readonly heardMs: number }>();
  readonly #listeners: RequestListener[] = [];
  readonly #startedMs: number;

  constructor(parts: JoiningNodesDeps) {
    this.#parts = parts;
    this.#startedMs = parts.runtime.now();
  }

  /** Nodes that wait to be added, by id. One that was added and removed at once does not wait any more. */
  get waiting(): readonly JoiningNode[] {
    const { config } = this.#parts.core;
    return this.#heardWithin(SILENT_MS).filter(
      ({ id }) => !isMember(config, id) && config.retired?.includes(id) !== true,
    );
  }

  listen(listener: RequestListener): void {
    this.#listeners.push(listener);
  }

  /** Learners that waited to be added until recently. */
  get recent(): readonly NodeId[] {
    const { learners } = this.#parts.core.config;
    return this.#heardWithin(RECENT_MS).flatMap(({ id }) => (learners.includes(id) ? [id] : []));
  }

  /**
   * Resolves when every waiting node has had time to announce itself. Operators often start a node and try to
   * add it at once.
   */
  async complete(): Promise<void> {
    const { runtime } = this.#parts;
    const leftMs = this.#startedMs + SILENT_MS - runtime.now();
    if (leftMs > 0) await pause(runtime, leftMs);
    if (this.waiting.length === 0 && this.recent.length === 0) await pause(runtime, 2 * ANNOUNCE_MS);
  }

  /** Returns the part of an introduction that concerns the id of the asking node. */
  answer(request: IntroduceRequest): Pick<Introduction, 'highestId' | 'hasMet' | 'isGiven'> & AddedAnswer {
    const { about, claim, waits } = request;
    if (waits !== undefined) this.#note(waits);
    const isGiven = claim === undefined ? undefined : this.#give(claim);
    return {
      ...this.#listeners.reduce((more, listener) => ({ ...more, ...listener(request) }), {}),
      highestId: this.#highestId(),
      ...(about === undefined ? {} : { hasMet: this.#hasMet(about) }),
      ...(isGiven === undefined ? {} : { isGiven }),
    };
  }

  #note(node: JoiningNode): void {
    const now = this.#parts.runtime.now();
    // Replicas that have come and gone in the last minutes must not keep a new one out.
    const keptMs = this.#waiting.size >= MAX_WAITING ? SILENT_MS : RECENT_MS;
    for (const [incarnation, { heardMs }] of this.#waiting)
      if (now - heardMs > keptMs) this.#waiting.delete(incarnation);
    if (!this.#waiting.has(node.incarnation) && this.#waiting.size >= MAX_WAITING) return;
    this.#waiting.set(node.incarnation, { node, heardMs: now });
  }

  #heardWithin(ms: number): JoiningNode[] {
    const now = this.#parts.runtime.now();
    const heard = [...this.#waiting.values()].filter(({ heardMs }) => now - heardMs <= ms);
    return heard.map(({ node }) => node).sort((a, b) => a.id - b.id);
  }

  #give({ id, incarnation }: JoiningNode): boolean {
    const { id: own, core, registry, memory, logger } = this.#parts;
    // A voter that has lost its directory has forgotten which ids it gave. The others do not let such a node commit
    // anything.
    const isTrusted =
      registry.eviction === null &&
      (memory.damage ?? null) === null &&
      core.commitIndex > 0 &&
      isVoter(core.config, own);
    const isTaken = this.#hasMet(id) || core.config.members.some((member) => member.id === id);
    if (!isTrusted || isTaken || id < 1 || id > MAX_ID) return false;
    try {
      return memory.give(id, incarnation);
    } catch (error) {
      logger.error({ err: error }, 'cannot store the ID assigned to a new node');
      return false;
    }
  }

  /** Whether a node has ever taken part under this id, as far as this node knows. */
  #hasMet(id: NodeId): boolean {
    const { id: own, core, registry, memory } = this.#parts;
    const { members, retired = [] } = core.config;
    return (
      id === own ||
      (memory.damage ?? null) !== null ||
      retired.includes(id) ||
      registry.incarnationOf(id) !== undefined ||
      members.some((member) => member.id === id && member.incarnation !== undefined)
    );
  }

  #highestId(): NodeId {
    const { core, memory } = this.#parts;
    const { members, retired = [] } = core.config;
    const met = memory.known.map(([id]) => id);
    return Math.max(memory.highestGiven, ...members.map(({ id }) => id), ...retired, ...met);
  }
}

interface AnnounceDeps {
  readonly node: JoiningNode;
  /** The first addresses to ask; later, the node also asks the members that they name. */
  readonly addresses: readonly string[];
  readonly runtime: Runtime;
  /** Aborts when the node is being closed. */
  readonly signal: AbortSignal;
  /** Whether the node still waits to be added. */
  isWaiting(): boolean;
  readonly introduce: Introduce;
  /** Called after each round, with the members that have answered. */
  onAnswers(members: readonly Introduction[]): void;
}

/** Repeatedly announces to the members that this node waits to be added, until it has been. */
export async function announce(parts: AnnounceDeps): Promise<void> {
  const { node, runtime, signal } = parts;
  let addresses = new Set(parts.addresses);
  while (!signal.aborted && parts.isWaiting()) {
    const { members } = await askMembers(parts.introduce, addresses, signal, { waits: node });
    parts.onAnswers(members);
    const known = members.flatMap(({ config }) => config.members.map(({ peerAddress }) => peerAddress));
    addresses = new Set([...parts.addresses, ...known].filter((address) => address !== node.peerAddress));
    await pause(runtime, ANNOUNCE_MS, signal);
  }
}

/** Names the nodes that wait to be added, each with the command that adds it. */
export function aboutJoiningNodes({ members }: Config, waiting: readonly JoiningNode[]): Finding[] {
  return waiting.map((node) =>
    info(
      'members',
      'WAITS_TO_JOIN',
      `node ${node.id} is waiting to be added: ${shellCommand(...joinCommand(node, members))}`,
      { peer: node.id },
    ),
  );
}
