import { Lane } from '../../../protocol/constants.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import {
  encodeRepairNotice,
  type LoggedCommand,
  MAX_REFUSED_COMMANDS,
  type RepairNotice,
} from '../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { SKIPS_LOST_VALUES, skipsLostValues, unionOf } from '../../machine/sessions/refusals.ts';
import { isOfTick } from '../../machine/timer-pauses.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { LostCommands } from './lost-commands.ts';

/** In election timeouts: for so long a node keeps its snapshot for a peer that cannot apply an entry. */
const KEEPS_SNAPSHOT = 30;
/** In heartbeats: and for so long after the peer has gone on, because its next entry may need another bad page. */
const KEEPS_AFTERWARDS = 2;
/** The most repeats in one decision: half of what the state remembers for a continuous backup. */
export const MAX_REPEATS = 512;

export type RepairNoticesDeps = Pick<
  CommonDeps,
  'core' | 'log' | 'options' | 'state' | 'transport' | 'connected' | 'registry'
> & {
  readonly answerRecorder?: { dropFrom(index: Index): void } | null;
  readonly lostCommands?: Pick<
    LostCommands,
    'doomedAfter' | 'repeatsOf' | 'standsBefore' | 'termEnd' | 'unansweredThrough'
  >;
};

/** What a node says of itself, as far as its own repair knows that. */
export type Standing = Pick<RepairNotice, 'index' | 'lostAt' | 'canSkip' | 'answeredBefore' | 'consent'> & {
  /** See `InheritedLog.isGivenUp`. */
  readonly isGivenUp?: boolean;
};

/** Returns how much of an entry's commands has run when it fails at this offset. A tick comes before all of them. */
export function positionOf(offset: number): number {
  return isOfTick(offset) ? 0 : offset;
}

/**
 * Returns which of the `offsets` to refuse, at which these members stand. Their pages end at other keys, so one may have run
 * and answered the command that another stands before. That other one then needs a snapshot.
 */
export function refusable(offsets: readonly number[], members: readonly Standing[]): number[] {
  const first = Math.max(...members.map(({ answeredBefore = 0 }) => answeredBefore));
  return [...new Set(offsets)].filter((offset) => positionOf(offset) >= first);
}

/**
 * Tells the other members which entry this node cannot apply, and hears the same of them. A command whose data no member
 * can read is refused, but only if all of them stand before it: one that had run it would differ from then on.
 */
export class RepairNotices {
  /** The commands of the latest entry that were refused, and their repeats in later ones. The first is of that entry. */
  refused: readonly LoggedCommand[] = [];
  /** The last entry with a refused command that may have been answered before its data was lost; else 0. */
  undoneIndex: Index = 0;
  undoneTerm = 0;
  readonly #deps: RepairNoticesDeps;
  readonly #heard = new Map<
    NodeId,
    { readonly notice: RepairNotice; readonly sinceMs: number; readonly atMs: number }
  >();
  #own: Standing = { index: 0, lostAt: null };
  #repeatMs = 0;
  /** The end of `KEEPS_AFTERWARDS`; 0 once it has passed. */
  #keepsUntilMs = 0;

  constructor(deps: RepairNoticesDeps) {
    this.#deps = deps;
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
   * Whether a peer may need a state that this node could not get back to after another snapshot. One that stands beyond
   * `unsavedIndex` waits for this node, which cannot follow it without that snapshot.
   */
  get keepsSnapshot(): boolean {
    if (this.#keepsUntilMs > 0 && this.unsavedIndex === Infinity) return true;
    if (this.#heard.size === 0) return false;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    const heard = [...this.#heard.values()];
    // All wait for a peer that needs the leader's next snapshot. That still has the state for those who stand where it does.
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

  /** Returns what a member says at present. It may be this node. */
  of(member: NodeId): Standing | undefined {
    return member === this.#deps.options.id ? this.#own : this.#heard.get(member)?.notice;
  }

  /** Whether the members have agreed on a way past this command. */
  isDecided({ index, offset, canSkip }: LoggedCommand & { readonly canSkip?: boolean | undefined }): boolean {
    return [...this.refused, ...(this.#deps.state.amended.get(index) ?? [])].some(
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
    // No snapshot is due for what the state lists already, and this node may be beyond that entry.
    if (!this.#areRecorded(notice.refused)) this.#refuse(notice.refused);
    // The peer may have missed the decision, or have been restarted since.
    if (this.#own.index === 0 && notice.index === this.refused[0]?.index) this.#send([peer]);
    else this.#remind(peer, notice.index);
  }

  /** See `RepairNotice` for the arguments. */
  turn(
    now: number,
    index: Index,
    lostAt: number | null,
    more: Omit<Standing, 'index' | 'lostAt'> = {},
  ): void {
    const { connected, core, options } = this.#deps;
    for (const [peer, { atMs }] of this.#heard)
      if (!connected.has(peer) || now - atMs > options.electionTimeoutMs) this.#heard.delete(peer);
    if (now >= this.#keepsUntilMs) this.#keepsUntilMs = 0;
    const isNews =
      index !== this.#own.index ||
      lostAt !== this.#own.lostAt ||
      more.consent?.after !== this.#own.consent?.after;
    if (isNews && lostAt !== null) this.#deps.answerRecorder?.dropFrom(index);
    this.#own = { index, lostAt, ...more };
    const { members } = core.config;
    const peers = members.map(({ id }) => id).filter((id) => id !== options.id);
    // A node that is joining knows no members yet, and a member whose removal is not committed may return.
    const decides = members.length > peers.length && core.configIndex <= core.commitIndex;
    if (lostAt !== null && decides && peers.every((peer) => peer > options.id)) this.#decide(index, peers);
    if (!isNews && (index === 0 || now < this.#repeatMs)) return;
    this.#repeatMs = now + options.heartbeatMs;
    this.#send(peers);
  }

  /** Whether this node has run a command whose page it has denied to the sender. Only a newer snapshot helps that one. */
  #isLeftBehind({ index, lostAt, canSkip, consent }: Standing): boolean {
    const offset = lostAt ?? consent?.offset;
    return (
      offset !== undefined &&
      index <= this.#deps.state.appliedIndex &&
      !this.isDecided({ index, offset, canSkip })
    );
  }

  #areRecorded(commands: readonly LoggedCommand[]): boolean {
    const recorded = this.#deps.state.refusals.commands;
    return commands.length === 0 || unionOf(recorded, commands).length === recorded.length;
  }

  /**
   * After a restart of all members, only the snapshots of some may have the decision. If these stand before the next lost
   * command, they wait for the others, who could never decide without them.
   */
  #remind(peer: NodeId, index: Index): void {
    const { commands, forgottenIndex } = this.#deps.state.refusals;
    if (index <= forgottenIndex || index > this.#storedIndex) return;
    const refused = commands.filter((command) => command.index >= index);
    if (refused[0]?.index === index && refused.length <= MAX_REFUSED_COMMANDS) this.#send([peer], refused);
  }

  get #notice(): Omit<RepairNotice, 'refused'> {
    const { lostCommands } = this.#deps;
    const { index, lostAt } = this.#own;
    if (lostAt === null || lostCommands === undefined) return this.#own;
    const unansweredThrough = lostCommands.unansweredThrough({ index, offset: lostAt });
    const termEnd = lostCommands.termEnd(index);
    return { ...this.#own, termEnd, ...(unansweredThrough > 0 && { unansweredThrough }) };
  }

  get #storedIndex(): Index {
    return this.#deps.log.snapshots.latest?.meta.index ?? 0;
  }

  /** Only the member with the lowest id decides, or two could do so on different notices of one that has restarted. */
  #decide(index: Index, peers: readonly NodeId[]): void {
    const { lostCommands } = this.#deps;
    if (peers.some((peer) => this.indexOf(peer) !== index)) return;
    const notices = [this.#notice, ...peers.map((peer) => this.#heard.get(peer)!.notice)];
    const named = notices.flatMap(({ lostAt }) => lostAt ?? []);
    // A member for which something has been decided may have gone on since its notice.
    if (
      named.length < notices.length ||
      notices.some(({ lostAt, canSkip }) => this.isDecided({ index, offset: lostAt!, canSkip }))
    )
      return;
    // Any member may have answered commands while this one was behind.
    const unanswered = Math.min(...notices.map((notice) => notice.unansweredThrough ?? 0));
    const termEnd = Math.min(...notices.map((notice) => notice.termEnd ?? index));
    if (unanswered === 0 && notices.every(({ canSkip }) => canSkip)) {
      const length = Math.min(termEnd - index + 1, MAX_REPEATS);
      const marks = Array.from({ length }, (_, i) => ({ index: index + i, offset: SKIPS_LOST_VALUES }));
      this.#refuse(marks.slice(0, 1), marks.slice(1));
      return;
    }
    if (unanswered === 0 && this.#own.isGivenUp !== true) return;
    const offsets = refusable(named, notices);
    const repeats =
      unanswered > 0
        ? lostCommands?.repeatsOf(index, offsets, unanswered, MAX_REPEATS)
        : lostCommands?.doomedAfter(index, offsets, termEnd, MAX_REPEATS);
    const commands = offsets.map((offset) => ({ index, offset }));
    if (repeats !== null) this.#refuse(commands, repeats);
  }

  #refuse(commands: readonly LoggedCommand[], repeats: readonly LoggedCommand[] = []): void {
    const { core, options, state } = this.#deps;
    const latest = this.refused[0]?.index ?? 0;
    const index = commands[0]?.index ?? 0;
    if (index <= this.#storedIndex || index < latest) return;
    // The state remembers the repeats that were refused with an earlier entry.
    const before = index === latest ? this.refused : [];
    const room = Math.max(0, Math.min(MAX_REPEATS, MAX_REFUSED_COMMANDS / 2 - before.length));
    const refused = unionOf(before, [...commands, ...repeats.slice(0, room)]);
    if (refused.length === before.length) return;
    const added = commands.filter(
      (command) => command.index === index && !skipsLostValues(command) && !this.isDecided(command),
    );
    if (added.some((command) => this.#mayBeAnswered(command)))
      [this.undoneIndex, this.undoneTerm] = [index, core.termAt(index)];
    state.refused = this.refused = refused;
    options.logger.error(
      { ...commands[0], commands: refused.length },
      `a command or timer needs data that no node can read, so all of them ${refused.every(skipsLostValues) ? 'run it without that' : 'refuse it'}`,
    );
  }

  #mayBeAnswered(command: LoggedCommand): boolean {
    const { core, lostCommands } = this.#deps;
    // The member that has answered it may have been removed since.
    const hasShrunk = core.configAt(command.index).config.retired?.length !== core.config.retired?.length;
    if (hasShrunk || lostCommands?.unansweredThrough(command) === 0) return true;
    return [...this.#heard.values()].some(
      ({ notice }) =>
        notice.index === command.index &&
        notice.lostAt === command.offset &&
        notice.unansweredThrough === undefined,
    );
  }

  #send(peers: readonly NodeId[], refused = this.refused): void {
    const { registry, transport } = this.#deps;
    const frame = encodeRepairNotice({ ...this.#notice, refused });
    for (const peer of peers)
      if (registry.supports(peer, PeerFeature.repair)) transport.send(peer, Lane.data, [frame]);
    transport.flush();
  }
}
