import { Lane } from '../../../protocol/constants.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import {
  encodeRepairNotice,
  type LoggedCommand,
  MAX_REFUSED_COMMANDS,
  type RepairNotice,
} from '../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { unionOf } from '../../machine/sessions/refusals.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { LostCommands } from './lost-commands.ts';

/** In election timeouts: for so long a node keeps its snapshot for a peer that cannot apply an entry. */
const KEEPS_SNAPSHOT = 30;
/** In heartbeats: and for so long after the peer has gone on, because its next entry may need another bad page. */
const KEEPS_AFTERWARDS = 2;
/** Repeats fill the list up to this length: half of what the state remembers for a continuous backup. */
const MAX_WITH_REPEATS = 512;

export type RepairNoticesDeps = Pick<
  CommonDeps,
  'core' | 'log' | 'options' | 'state' | 'transport' | 'connected' | 'registry'
> & {
  readonly lostCommands?: Pick<LostCommands, 'repeatsOf' | 'unansweredThrough'>;
};

/**
 * Tells the other members which entry this node cannot apply, and hears the same of them. A command whose data no member
 * can read is refused, but only if all of them stand before it: one that had run it would differ from then on.
 */
export class RepairNotices {
  /** The commands of the latest entry that were refused, and their repeats in later ones. The first is of that entry. */
  refused: readonly LoggedCommand[] = [];
  /** The last entry with a refused command that may have been answered before its data was lost; else 0. */
  undoneIndex: Index = 0;
  readonly #deps: RepairNoticesDeps;
  readonly #heard = new Map<
    NodeId,
    { readonly notice: RepairNotice; readonly sinceMs: number; readonly atMs: number }
  >();
  #own: Pick<RepairNotice, 'index' | 'lostAt'> = { index: 0, lostAt: null };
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
    return [...this.#heard.values()].some(
      ({ notice, sinceMs }) =>
        notice.index > this.#storedIndex &&
        notice.index <= this.unsavedIndex &&
        runtime.now() - sinceMs < KEEPS_SNAPSHOT * electionTimeoutMs,
    );
  }

  /** Returns the entry that a peer cannot apply; 0 if there is none. */
  indexOf(peer: NodeId): Index {
    return this.#heard.get(peer)?.notice.index ?? 0;
  }

  isRefused({ index, offset }: LoggedCommand): boolean {
    return this.refused.some((command) => command.index === index && command.offset === offset);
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

  /** See `RepairNotice` for `index` and `lostAt`. */
  turn(now: number, index: Index, lostAt: number | null): void {
    const { connected, core, options } = this.#deps;
    for (const [peer, { atMs }] of this.#heard)
      if (!connected.has(peer) || now - atMs > options.electionTimeoutMs) this.#heard.delete(peer);
    if (now >= this.#keepsUntilMs) this.#keepsUntilMs = 0;
    const isNews = index !== this.#own.index || lostAt !== this.#own.lostAt;
    this.#own = { index, lostAt };
    const { members } = core.config;
    const peers = members.map(({ id }) => id).filter((id) => id !== options.id);
    // A node that is joining knows no members yet, and a member whose removal is not committed may return.
    const decides = members.length > peers.length && core.configIndex <= core.commitIndex;
    if (lostAt !== null && decides && peers.every((peer) => peer > options.id))
      this.#decide(index, lostAt, peers);
    if (!isNews && (index === 0 || now < this.#repeatMs)) return;
    this.#repeatMs = now + options.heartbeatMs;
    this.#send(peers);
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

  get #unansweredThrough(): Index {
    const { index, lostAt } = this.#own;
    return lostAt === null ? 0 : (this.#deps.lostCommands?.unansweredThrough({ index, offset: lostAt }) ?? 0);
  }

  get #storedIndex(): Index {
    return this.#deps.log.snapshots.latest?.meta.index ?? 0;
  }

  /**
   * Members whose pages end at other keys may stand before different commands of the entry, and all of these are refused. Only
   * the member with the lowest id decides, or two could do so on different notices of one that has restarted.
   */
  #decide(index: Index, lostAt: number, peers: readonly NodeId[]): void {
    const offsets = [lostAt];
    for (const peer of peers) {
      const offset = this.indexOf(peer) === index ? this.#heard.get(peer)!.notice.lostAt : null;
      if (offset === null) return;
      offsets.push(offset);
    }
    // A member whose command has been refused may have gone on since its notice.
    if (offsets.some((offset) => this.isRefused({ index, offset }))) return;
    // Any member may have answered the repeats while this one was behind.
    const through = Math.min(
      this.#unansweredThrough,
      ...peers.map((peer) => this.#heard.get(peer)!.notice.unansweredThrough ?? 0),
    );
    this.#refuse(
      [...new Set(offsets)].map((offset) => ({ index, offset })),
      this.#deps.lostCommands?.repeatsOf(index, offsets, through),
    );
  }

  #refuse(commands: readonly LoggedCommand[], repeats: readonly LoggedCommand[] = []): void {
    const { options, state } = this.#deps;
    const latest = this.refused[0]?.index ?? 0;
    const index = commands[0]?.index ?? 0;
    if (index <= this.#storedIndex || index < latest) return;
    // The state remembers the repeats that were refused with an earlier entry.
    const before = index === latest ? this.refused : [];
    const room = Math.max(0, MAX_WITH_REPEATS - before.length);
    const refused = unionOf(before, [...commands, ...repeats.slice(0, room)]);
    if (refused.length === before.length) return;
    const added = commands.filter((command) => command.index === index && !this.isRefused(command));
    if (added.some((command) => this.#mayBeAnswered(command))) this.undoneIndex = index;
    state.refused = this.refused = refused;
    options.logger.error(
      { ...commands[0], commands: refused.length },
      'a command or timer needs data that no node can read, so all of them refuse it',
    );
  }

  #mayBeAnswered(command: LoggedCommand): boolean {
    const { core, lostCommands } = this.#deps;
    // The member that has answered it may have been removed since.
    if (core.configIndex > command.index || lostCommands?.unansweredThrough(command) === 0) return true;
    return [...this.#heard.values()].some(
      ({ notice }) =>
        notice.index === command.index &&
        notice.lostAt === command.offset &&
        notice.unansweredThrough === undefined,
    );
  }

  #send(peers: readonly NodeId[], refused = this.refused): void {
    const { registry, transport } = this.#deps;
    const unansweredThrough = this.#unansweredThrough;
    const frame = encodeRepairNotice({
      ...this.#own,
      ...(unansweredThrough > 0 && { unansweredThrough }),
      refused,
    });
    for (const peer of peers)
      if (registry.supports(peer, PeerFeature.repair)) transport.send(peer, Lane.data, [frame]);
    transport.flush();
  }
}
