import type { LoggedCommand } from '../../../../protocol/peer/peer-repair.ts';
import { type BadPage, isPermanentlyLost } from '../../../bytes/paging/bad-pages.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { REFUSALS_LEVEL } from '../../../machine/engine-levels.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PageFetch } from './pages/page-fetch.ts';
import type { Rewind } from './pages/rewind.ts';
import type { AnsweredCommands } from './loss/answered-commands.ts';
import type { LostCommands } from './loss/lost-commands.ts';
import { NOT_BLOCKED, type RepairNotices, type OwnNotice } from './loss/repair-notices.ts';
import { verdictOf } from './loss/verdict.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Amendments } from './loss/amendments.ts';

export interface BlockedEntryDeps extends Pick<CommonDeps, 'connected' | 'core' | 'options' | 'state'> {
  readonly applier: Pick<Applier, 'applied'>;
}

interface RepairParts {
  readonly amendments: Pick<Amendments, 'limit'>;
  readonly answered: AnsweredCommands;
  readonly lostCommands: Pick<LostCommands, 'blockedAt'>;
  readonly fetch: PageFetch;
  readonly notices: RepairNotices;
  readonly rewind: Rewind;
}

/** A command or tick that has met a bad page. See `ReplicatedState.failedOffset` for its offset. */
export interface Obstacle extends LoggedCommand {
  readonly page: BadPage;
  readonly sinceMs: number;
  /** How many times in a row this command has failed on a bad page, although a rewind should have helped. */
  readonly times: number;
  /** See `RepairNotice.canSkip`. Undefined until the page's place is known. */
  canSkip: boolean | undefined;
  /**
   * Whether the entry may skip lost values, but met the page before that page was declared permanently lost.
   */
  readonly isEarly: boolean;
}

/** The entry that this node cannot apply because of a bad page. It waits until the page is repaired, or the members have a verdict. */
export class BlockedEntry {
  /** The command that has failed. It is remembered until its entry has been applied. */
  obstacle: Obstacle | null = null;
  /** The entry that waits; `Infinity` if none does. */
  index: Index = Infinity;
  readonly #deps: BlockedEntryDeps;
  readonly #parts: RepairParts;

  constructor(deps: BlockedEntryDeps, parts: RepairParts) {
    this.#deps = deps;
    this.#parts = parts;
  }

  /** The page that the entry waits for, in the present state; null if it is no longer bad. */
  get page(): BadPage | null {
    if (this.index === Infinity) return null;
    const { address, file } = this.obstacle!.page;
    const page = this.#deps.state.pager.bad.at(address);
    return page?.file === file ? page : null;
  }

  /** Whether peers have been asked for the entry's page, and none has supplied it. */
  get isStuck(): boolean {
    return (this.page?.missing ?? null) !== null;
  }

  /**
   * The page that must not be repaired: this node has reported it as lost, so the other members may be
   * refusing the command that needs it.
   */
  get frozenPage(): BadPage | null {
    return this.#notice.lostAt === null ? null : this.page;
  }

  /** Whether the kept state, or this node's own snapshot, already includes the blocked entry. */
  get isInKeptState(): boolean {
    const { kept, reach } = this.#parts.rewind;
    return reach < Infinity && this.index <= Math.max(kept.index, reach);
  }

  /** Whether the leader has applied the entry. A leader that has not would send the same damage in its snapshot. */
  get isLeftBehind(): boolean {
    const { connected, core } = this.#deps;
    // The leader is the first to learn that an amendment is committed.
    if (!this.isStuck || this.#mayRun || this.#parts.amendments.limit < this.index) return false;
    return connected.has(core.leader) && (this.#parts.notices.indexOf(core.leader) || Infinity) > this.index;
  }

  get membersDown(): NodeId[] {
    const { connected, core, options } = this.#deps;
    return core.config.members.map(({ id }) => id).filter((id) => id !== options.id && !connected.has(id));
  }

  /** Whether no running member has the page, and the members are not allowed to refuse the command. */
  get hasNoWayPast(): boolean {
    if (!this.#isDeniedByRunning || this.#mayRun) return false;
    return this.membersDown.length > 0 || this.#parts.notices.verdict === 'wait';
  }

  /**
   * Called while a command that met `page` has left the state half changed. Returns whether the obstacle is
   * new.
   */
  meet(page: BadPage, nowMs: number): boolean {
    const { applier, state } = this.#deps;
    const before = this.obstacle;
    if (before?.page !== page) {
      const place = { index: applier.applied + 1, offset: state.failedOffset };
      const isOther = page.file.isRestored && page.address !== before?.page.address;
      const times =
        before?.index === place.index && before.offset === place.offset && !isOther ? before.times + 1 : 1;
      const canSkip = state.skipsLostValues || state.engineLevel < REFUSALS_LEVEL ? false : undefined;
      const isEarly = state.skipsLostValues && !isPermanentlyLost(page);
      this.obstacle = { ...place, page, sinceMs: nowMs, times, canSkip, isEarly };
      this.#parts.answered.stoppedAt(place);
    }
    this.index = this.obstacle!.index;
    return this.obstacle !== before;
  }

  /** Called while the state is not half changed. */
  forgetIfApplied(): void {
    if (this.#deps.applier.applied < (this.obstacle?.index ?? Infinity)) return;
    this.obstacle = null;
    this.index = Infinity;
  }

  /** Called after pages have been fetched. Tells the other members where this node is, and lets the entry run if it may. */
  turn(now: number): void {
    const { fetch, notices } = this.#parts;
    const { obstacle, page } = this;
    // A missing or truncated file may reappear with the job's body, so such a body is not skipped.
    if (page?.missing)
      obstacle!.canSkip ??= (page.isCorrupt || isPermanentlyLost(page)) && fetch.isOfJob(page);
    if (this.#isDeniedBy([])) this.#parts.lostCommands.blockedAt(obstacle!, page!);
    notices.turn(now, this.#notice);
    if (this.index === Infinity || !fetch.isDone || (page !== null && !this.#mayRun)) return;
    this.index = Infinity;
    notices.turn(now, NOT_BLOCKED);
  }

  /** Whether this node would let the entry pass once `members` have been removed. */
  endsWithout(members: readonly NodeId[]): boolean {
    const { obstacle, page } = this;
    if (obstacle === null || page === null || obstacle.offset < 0) return false;
    const unansweredThrough = this.#parts.answered.unansweredThrough(obstacle, members);
    const known = { canSkip: obstacle.canSkip === true, unansweredThrough };
    return verdictOf([known]) !== 'wait';
  }

  get #notice(): OwnNotice {
    const { index, obstacle } = this;
    if (obstacle === null || index === Infinity) return NOT_BLOCKED;
    const { answered } = this.#parts;
    const blocked = { index, lostAt: null, answeredBefore: answered.answeredBefore(obstacle) };
    if (!this.#isDeniedBy()) return this.#isDeniedByRunning ? { ...blocked, awaitsOperator: true } : blocked;
    const unansweredThrough = answered.unansweredThrough(obstacle);
    const known = { canSkip: obstacle.canSkip === true, ...(unansweredThrough > 0 && { unansweredThrough }) };
    // Without this node's `lostAt`, no member refuses the command, whatever its version.
    if (obstacle.offset < 0 || verdictOf([known]) === 'wait') return { ...blocked, awaitsOperator: true };
    return { ...blocked, ...known, lostAt: obstacle.offset, termEnd: answered.termEnd(index) };
  }

  /**
   * Whether this node has applied everything before the entry, and none of `peers` (default: all) can read
   * its page.
   */
  #isDeniedBy(peers?: readonly NodeId[]): boolean {
    const { page } = this;
    if (page === null || this.isInKeptState || this.#deps.applier.applied !== this.index - 1) return false;
    return this.#parts.fetch.isLackedBy(page, peers) && !this.#deservesRetry;
  }

  get #isDeniedByRunning(): boolean {
    const { connected, core } = this.#deps;
    return this.#isDeniedBy(core.config.members.map(({ id }) => id).filter((id) => connected.has(id)));
  }

  /** Whether the entry may run although its page is still bad. */
  get #mayRun(): boolean {
    return (
      this.#parts.notices.isDecided(this.obstacle!) || (this.#deservesRetry && isPermanentlyLost(this.page!))
    );
  }

  /**
   * Whether the entry may succeed once its page is declared lost. A job that fails gets a new body, which may
   * replace an unreadable body only then.
   */
  get #deservesRetry(): boolean {
    const { isEarly, page } = this.obstacle!;
    return isEarly && page.isCorrupt && this.#parts.fetch.isOfJob(this.page!);
  }
}
