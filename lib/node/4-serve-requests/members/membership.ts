import { CordwoodError } from '../../../../protocol/errors.ts';
import type { JoiningNode } from '../../../../protocol/peer/introduction.ts';
import type { Config, Member, NodeId } from '../../../core/types.ts';
import { checkOptions, flag, type Rules, signal, timeMs, wholeNumber } from '../../../util/check-options.ts';
import { pause } from '../../../util/runtime.ts';
import type { JoiningNodes } from '../../0-base/peers/joining-nodes.ts';
import { changePending, isChanging, mustLead } from './config-change.ts';
import {
  type ChangeOptions,
  type ChangeDeps,
  type ChangeResult,
  MembershipChange,
} from './membership-change.ts';
import { badValue, checkTarget, type MembershipTarget, textOf } from './membership-plan.ts';

const RULES: Rules<ChangeOptions> = {
  dryRun: flag,
  force: flag,
  expectedConfigIndex: wholeNumber(0),
  timeoutMs: timeMs,
  signal,
};

/** Changes the members of the cluster that this node leads, one change at a time. */
export class Membership {
  readonly #deps: ChangeDeps;
  #running: { readonly target: string; readonly end: Promise<ChangeResult> } | null = null;

  constructor(deps: ChangeDeps) {
    this.#deps = deps;
  }

  /**
   * Makes `target` the members: asks new nodes who they are, adds them as learners, waits until they have caught up,
   * and then changes the voters. Resolves when the new configuration is committed.
   *
   * @throws CordwoodError `NOT_LEADER`, `CHANGE_PENDING`, `CONFIG_MISMATCH`, `WOULD_LOSE_QUORUM`, `ID_RETIRED`,
   *   `NOT_EMPTY`, `UNREACHABLE`, `WRONG_CLUSTER`, `WRONG_NODE`, `BAD_OPTION`, `TIMEOUT`, `ABORTED`; its `outcome` is
   *   `unknown` if the change of voters had begun and this node cannot know how it ends, or if it failed otherwise
   *   after new nodes had joined as learners
   */
  async reconfigure(target: MembershipTarget, options: ChangeOptions = {}): Promise<ChangeResult> {
    return this.change(() => target, options);
  }

  /**
   * Like `reconfigure`, for a target that depends on the present members. It is worked out again when no other change
   * is in progress. A joint configuration does not list the voters that are becoming learners, so a target that was
   * derived from it would remove them permanently.
   */
  change(targetOf: (config: Config) => MembershipTarget, options: ChangeOptions): Promise<ChangeResult> {
    const target = targetOf(this.#deps.core.config);
    checkTarget(target);
    return this.#begin(textOf(target), targetOf, options);
  }

  /** Like `change`: puts a new node in the place of a member. */
  async replace(
    replacement: Replacement,
    joiningNodes: Pick<JoiningNodes, 'complete' | 'waiting' | 'recent'>,
    options: ChangeOptions,
  ): Promise<ChangeResult> {
    mustLead(this.#deps.core);
    if (replacement.by === undefined) await joiningNodes.complete();
    const targetOf = (config: Config): MembershipTarget =>
      replacementTarget(config, replacement, joiningNodes);
    return this.#begin(JSON.stringify(replacement), targetOf, options);
  }

  /** @param request a text that is the same for equal requests */
  async #begin(
    request: string,
    targetOf: (config: Config) => MembershipTarget,
    options: ChangeOptions,
  ): Promise<ChangeResult> {
    checkOptions(options, RULES);
    mustLead(this.#deps.core);
    const { dryRun, expectedConfigIndex, force } = options;
    const joins = dryRun !== true && expectedConfigIndex === undefined && options.signal === undefined;
    const text = `${request} ${String(force === true)}`;
    if (this.#running !== null) {
      // The caller may have lost its connection to the node that passed its request on, and repeats the request.
      if (joins && this.#running.target === text) return this.#join(this.#running.end, options.timeoutMs);
      throw changePending();
    }
    const end = new MembershipChange(this.#deps, options).run(targetOf);
    // A dry run does not count as a running change. Otherwise a client that retries it would be refused
    // because of its own first attempt.
    if (dryRun === true) return end;
    this.#running = { target: text, end };
    try {
      return await end;
    } finally {
      this.#running = null;
    }
  }

  /** Waits for the end of a change that another caller has begun, up to this caller's time limit. */
  async #join(end: Promise<ChangeResult>, timeoutMs: number | undefined): Promise<ChangeResult> {
    if (timeoutMs === undefined) return end;
    const over = new AbortController();
    const late = pause(this.#deps.loop.runtime, timeoutMs, over.signal).then(() => null);
    const result = await Promise.race([end, late]).finally(() => over.abort());
    if (result !== null) return result;
    const message =
      'timed out waiting for this membership change, which was already in progress; the change continues';
    throw new CordwoodError('TIMEOUT', message, { outcome: 'unknown' });
  }

  /** Whether a change is in progress here, or the log holds one that is not finished. */
  get pending(): boolean {
    return this.#running !== null || isChanging(this.#deps.core);
  }
}

/** A request to replace one node with another. */
export interface Replacement {
  /** The member to be removed. */
  readonly id: NodeId;
  /** The new node. Absent: the one that waits to be added. */
  readonly by?: NodeId | undefined;
  /** Address of the new node. Absent: it waits to be added, or is a learner. */
  readonly address?: string | undefined;
}

/** Nodes that can take the place of a member. */
export interface Candidates {
  /** Nodes that wait to be added. */
  readonly waiting: readonly JoiningNode[];
  /** Learners that waited until recently. A replacement that was interrupted has added them. */
  readonly recent: readonly NodeId[];
}

const START_ONE = 'start the new node with --id auto and an empty directory';

/**
 * Returns the members after a replacement. The new node gets the role of the old one. If the old one is gone already,
 * the members do not change, so that a request can be repeated.
 *
 * @throws CordwoodError `BAD_OPTION`, `ID_RETIRED`, `UNREACHABLE` if no node waits
 */
export function replacementTarget(
  config: Config,
  { id, by, address }: Replacement,
  candidates: Candidates,
): MembershipTarget {
  const { voters, learners, retired = [] } = config;
  const isHere = (one: NodeId): boolean => voters.includes(one) || learners.includes(one);
  if (!isHere(id)) {
    if (!retired.includes(id)) throw badValue(`node ${id} is not a member`);
    if (by === undefined || isHere(by)) return { voters, learners };
    const message = `node ${id} is not a member any more: add node ${by} with cordwood member add`;
    throw new CordwoodError('ID_RETIRED', message);
  }
  const hasPlace = (one: NodeId): boolean =>
    voters.includes(one) || (learners.includes(one) && learners.includes(id));
  if (by !== undefined && hasPlace(by))
    throw badValue(`node ${by} is a member already: to remove node ${id}, use cordwood member remove`);
  const next = by === undefined ? theOnly(candidates, address) : named(config, by, address, candidates);
  const replaced = (ids: readonly NodeId[]): NodeId[] =>
    ids.filter((one) => one !== next.id).map((one) => (one === id ? next.id : one));
  return {
    voters: replaced(voters),
    learners: replaced(learners),
    ...(next.peerAddress === undefined ? {} : { members: [next as Member] }),
  };
}

type Next = Pick<Member, 'id'> & Partial<Member>;

function named({ learners }: Config, id: NodeId, address: string | undefined, { waiting }: Candidates): Next {
  const peerAddress = address ?? waiting.find((node) => node.id === id)?.peerAddress;
  if (peerAddress !== undefined) return { id, peerAddress };
  if (learners.includes(id)) return { id };
  throw badValue(`node ${id} is not waiting to be added: ${START_ONE}, or give its address`);
}

function theOnly({ waiting, recent }: Candidates, address: string | undefined): Next {
  if (address !== undefined)
    throw badValue('an address was given without the ID of the new node: specify both');
  const all: Next[] = [
    ...waiting.map(({ id, peerAddress }) => ({ id, peerAddress })),
    ...recent.map((id) => ({ id })),
  ];
  const [first] = all;
  if (first === undefined)
    throw new CordwoodError('UNREACHABLE', `no node is waiting to be added: ${START_ONE}, or name a learner`);
  if (all.length === 1) return first;
  throw badValue(
    `nodes ${all.map(({ id }) => id).join(', ')} could each be the replacement: name one of them`,
  );
}
