import { Lane } from '../../../../../protocol/constants.ts';
import {
  encodeRepairNotice,
  type LoggedCommand,
  MAX_REFUSED_COMMANDS,
  type RepairNotice,
} from '../../../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import { SKIPS_LOST_VALUES, skipsLostValues, unionOf } from '../../../../machine/sessions/refusals.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { positionOf } from './answered-commands.ts';
import type { LostCommands } from './lost-commands.ts';
import { type Verdict, verdictOf } from './verdict.ts';
import type { AnswerRecorder } from '../../../0-base/opened/answer-recorder.ts';

/** In election timeouts: how long a node takes no new snapshot, for the sake of a peer that cannot apply an entry. */
const KEEPS_SNAPSHOT = 30;
/** In heartbeats: how long that lasts after the peer has continued, because its next entry may need another damaged page. */
const KEEPS_AFTERWARDS = 2;
/** The most repeats in one decision: half of what the state remembers for a continuous backup. */
const MAX_REPEATS = 512;

export type RepairNoticesDeps = Pick<
  CommonDeps,
  'core' | 'log' | 'options' | 'state' | 'transport' | 'connected'
> & {
  readonly answerRecorder: Pick<AnswerRecorder, 'dropFrom'> | null;
};

/** What a node reports about the entry that it cannot apply. */
export type OwnNotice = Omit<RepairNotice, 'refused'>;

export const NOT_BLOCKED: OwnNotice = { index: 0, lostAt: null };

/**
 * Returns which of the `offsets`, at which `members` are blocked, may be refused. Their pages end at
 * different keys, so one member may have applied and answered a command at which another is blocked. That
 * other member then needs a snapshot.
 */
function refusable(offsets: readonly number[], members: readonly OwnNotice[]): number[] {
  const first = Math.max(...members.map(({ answeredBefore = 0 }) => answeredBefore));
  return [...new Set(offsets)].filter((offset) => positionOf(offset) >= first);
}

/**
 * Tells the other members which entry this node cannot apply, and receives their notices. A command whose
 * data no member can read gets a verdict only if all members are blocked at it, because a member that had
 * applied it would diverge.
 */
export class RepairNotices {
  /** The refused commands of the latest entry that had any, followed by their repeats in later entries. */
  refused: readonly LoggedCommand[] = [];
  readonly #deps: RepairNoticesDeps;
  readonly #lostCommands: Pick<LostCommands, 'repeatsOf'>;
  readonly #heard = new Map<
    NodeId,
    { readonly notice: RepairNotice; readonly sinceMs: number; readonly atMs: number }
  >();
  #own: OwnNotice = NOT_BLOCKED;
  #repeatMs = 0;
  /** The end of `KEEPS_AFTERWARDS`; 0 once it has passed. */
  #keepsUntilMs = 0;

  constructor(deps: RepairNoticesDeps, lostCommands: Pick<LostCommands, 'repeatsOf'>) {
    this.#deps = deps;
    this.#lostCommands = lostCommands;
  }

  get isQuiet(): boolean {
    return this.#heard.size === 0 && this.#own.index === 0 && this.#keepsUntilMs === 0;
  }

  /** The entry with refused commands, until a snapshot has it: a restart would not know of the refusal. Else `Infinity`. */
  get unsavedIndex(): Index {
    const index = this.refused[0]?.index;
    return index !== undefined && index > this.#storedIndex ? index : Infinity;
  }

  /**
   * Whether this node must take no new snapshot, because a peer may need a state that it could then no longer
   * rewind to. A peer that is blocked beyond `unsavedIndex` does not count: it waits for this node, which
   * needs the snapshot to get there.
   */
  get keepsSnapshot(): boolean {
    if (this.#keepsUntilMs > 0 && this.unsavedIndex === Infinity) return true;
    if (this.#heard.size === 0) return false;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    const heard = [...this.#heard.values()];
    // All nodes wait for a peer that needs the leader's next snapshot. That snapshot still serves peers
    // blocked at the leader's entry.
    const isAwaited =
      this.#deps.core.role === 'leader' &&
      heard.some(({ notice }) => notice.index <= this.#storedIndex || this.#isLeftBehind(notice));
    return heard.some(
      ({ notice, sinceMs }) =>
        !(isAwaited && notice.index === this.#own.index) &&
        !this.#isLeftBehind(notice) &&
        notice.index > this.#storedIndex &&
        notice.index <= this.unsavedIndex &&
        runtime.now() - sinceMs < KEEPS_SNAPSHOT * electionTimeoutMs,
    );
  }

  /** Returns the entry that a peer cannot apply; 0 if there is none. */
  indexOf(peer: NodeId): Index {
    return this.#heard.get(peer)?.notice.index ?? 0;
  }

  /** Returns a peer that is held up at an earlier entry, if there is one. */
  peerBefore(index: Index): NodeId | undefined {
    return [...this.#heard.keys()].find((peer) => (this.indexOf(peer) || Infinity) < index);
  }

  get hasBlockedPeers(): boolean {
    return this.#heard.size > 0;
  }

  /** What follows from the members' notices for the entry at which this node is blocked; null while one is missing. */
  get verdict(): Verdict | null {
    const notices = this.#noticesOfEntry;
    if (notices.some((notice) => notice?.awaitsOperator === true)) return 'wait';
    const lost = notices.flatMap((notice) => (notice === null || notice.lostAt === null ? [] : notice));
    return lost.length < notices.length ? null : verdictOf(lost);
  }

  /** Whether the members have agreed on a way past this command. */
  isDecided({ index, offset, canSkip }: LoggedCommand & { readonly canSkip?: boolean | undefined }): boolean {
    return [...this.refused, ...(this.#deps.state.refusals.amended.get(index) ?? [])].some(
      (listed) =>
        listed.index === index && (listed.offset === offset || (canSkip && skipsLostValues(listed))),
    );
  }

  handle(peer: NodeId, notice: RepairNotice): void {
    const atMs = this.#deps.options.runtime.now();
    const before = this.#heard.get(peer);
    if (notice.index === 0 && (before?.notice.index ?? 0) > this.#storedIndex)
      this.#keepsUntilMs = atMs + KEEPS_AFTERWARDS * this.#deps.options.heartbeatMs;
    if (notice.index === 0) this.#heard.delete(peer);
    else
      this.#heard.set(peer, {
        notice,
        sinceMs: before?.notice.index === notice.index ? before.sinceMs : atMs,
        atMs,
      });
    // Refusals that the state has already recorded need no new snapshot, and this node may be past their
    // entry.
    if (!this.#areRecorded(notice.refused)) this.#refuse(notice.refused);
    // The peer may have missed the decision, or have been restarted since.
    if (this.#own.index === 0 && notice.index === this.refused[0]?.index) this.#send([peer]);
    else this.#remind(peer, notice.index);
  }

  turn(now: number, own: OwnNotice): void {
    const { index, lostAt } = own;
    const { connected, core, options } = this.#deps;
    for (const [peer, { atMs }] of this.#heard)
      if (!connected.has(peer) || now - atMs > options.electionTimeoutMs) this.#heard.delete(peer);
    if (now >= this.#keepsUntilMs) this.#keepsUntilMs = 0;
    const isNews =
      index !== this.#own.index ||
      lostAt !== this.#own.lostAt ||
      own.awaitsOperator !== this.#own.awaitsOperator;
    if (isNews && lostAt !== null) this.#deps.answerRecorder?.dropFrom(index);
    this.#own = own;
    const { members } = core.config;
    const peers = members.map(({ id }) => id).filter((id) => id !== options.id);
    // A node that is joining knows no members yet, and a member whose removal is not committed may return.
    const decides = members.length > peers.length && core.configIndex <= core.commitIndex;
    if (lostAt !== null && decides && peers.every((peer) => peer > options.id)) this.#decide(index);
    if (!isNews && (index === 0 || now < this.#repeatMs)) return;
    this.#repeatMs = now + options.heartbeatMs;
    this.#send(peers);
  }

  /**
   * Whether this node has applied a command whose page it could not supply to the notice's sender. Only a
   * newer snapshot helps that peer.
   */
  #isLeftBehind({ index, lostAt, canSkip, awaitsOperator }: OwnNotice): boolean {
    if (index > this.#deps.state.appliedIndex) return false;
    return lostAt === null ? awaitsOperator === true : !this.isDecided({ index, offset: lostAt, canSkip });
  }

  #areRecorded(commands: readonly LoggedCommand[]): boolean {
    const recorded = this.#deps.state.refusals.recorded.commands;
    return commands.length === 0 || unionOf(recorded, commands).length === recorded.length;
  }

  /**
   * Sends a recorded decision to a peer that is blocked at its entry. After a restart of all members, only
   * some snapshots may contain the decision. Those members may be blocked at the next lost command, where
   * they wait for the others, and the others could never decide without them.
   */
  #remind(peer: NodeId, index: Index): void {
    const { commands, forgottenIndex } = this.#deps.state.refusals.recorded;
    if (index <= forgottenIndex || index > this.#storedIndex) return;
    const refused = commands.filter((command) => command.index >= index);
    if (refused[0]?.index === index && refused.length <= MAX_REFUSED_COMMANDS) this.#send([peer], refused);
  }

  /**
   * The notices of all members, beginning with this node's. Null for a member that is not blocked at the same
   * entry.
   */
  get #noticesOfEntry(): (OwnNotice | null)[] {
    const { core, options } = this.#deps;
    const peers = core.config.members.filter(({ id }) => id !== options.id);
    const heard = peers.map(({ id }) => this.#heard.get(id)?.notice);
    return [this.#own, ...heard.map((notice) => (notice?.index === this.#own.index ? notice : null))];
  }

  get #storedIndex(): Index {
    return this.#deps.log.snapshots.latest?.meta.index ?? 0;
  }

  /**
   * Only the member with the lowest ID decides. Otherwise two members could decide differently, from the
   * notices that a third sent before and after a restart.
   */
  #decide(index: Index): void {
    const { verdict } = this;
    if (verdict === null || verdict === 'wait') return;
    const notices = this.#noticesOfEntry as OwnNotice[];
    // A member whose command has already been decided may have continued since it sent its notice.
    if (notices.some(({ lostAt, canSkip }) => this.isDecided({ index, offset: lostAt!, canSkip }))) return;
    if (verdict === 'skip lost values') {
      const termEnd = Math.min(...notices.map((notice) => notice.termEnd ?? index));
      const length = Math.min(termEnd - index + 1, MAX_REPEATS);
      const marks = Array.from({ length }, (_, i) => ({ index: index + i, offset: SKIPS_LOST_VALUES }));
      this.#refuse(marks.slice(0, 1), marks.slice(1));
      return;
    }
    const offsets = refusable(
      notices.map(({ lostAt }) => lostAt!),
      notices,
    );
    // Forecasts may be wrong, so they are used only for commands that no member can have answered.
    const through = Math.min(...notices.map((notice) => notice.unansweredThrough ?? 0));
    const repeats = through > 0 ? this.#lostCommands.repeatsOf(index, offsets, through, MAX_REPEATS) : [];
    const commands = offsets.map((offset) => ({ index, offset }));
    if (repeats !== null) this.#refuse(commands, repeats);
  }

  #refuse(commands: readonly LoggedCommand[], repeats: readonly LoggedCommand[] = []): void {
    const { options, state } = this.#deps;
    const latest = this.refused[0]?.index ?? 0;
    const index = commands[0]?.index ?? 0;
    if (index <= this.#storedIndex || index < latest) return;
    // The state remembers the repeats that were refused with an earlier entry.
    const before = index === latest ? this.refused : [];
    const room = Math.max(0, Math.min(MAX_REPEATS, MAX_REFUSED_COMMANDS / 2 - before.length));
    const refused = unionOf(before, [...commands, ...repeats.slice(0, room)]);
    if (refused.length === before.length) return;
    state.refusals.agreed = this.refused = refused;
    options.logger.error(
      { ...commands[0], commands: refused.length },
      'a command or timer needs data that no node can read, so all nodes ' +
        (refused.every(skipsLostValues) ? 'apply it without that data' : 'refuse it'),
    );
  }

  #send(peers: readonly NodeId[], refused = this.refused): void {
    const { transport } = this.#deps;
    const frame = encodeRepairNotice({ ...this.#own, refused });
    for (const peer of peers) transport.send(peer, Lane.data, [frame]);
    transport.flush();
  }
}
