import { Lane } from '../../../protocol/constants.ts';
import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import {
  encodeRepairNotice,
  type LoggedCommand,
  type RepairNotice,
} from '../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { unionOf } from '../../machine/sessions/refusals.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: for so long a node keeps its snapshot for a peer that cannot apply an entry. */
const KEEPS_SNAPSHOT = 30;
/** Repeats fill the list up to this length: half of what the state remembers for a continuous backup. */
const MAX_WITH_REPEATS = 512;

export type RepairNoticesDeps = Pick<
  CommonDeps,
  'core' | 'log' | 'options' | 'state' | 'transport' | 'connected' | 'registry'
> & {
  readonly lostCommands?: { repeatsOf(index: Index, offsets: readonly number[]): LoggedCommand[] };
};

/**
 * Tells the other members which entry this node cannot apply, and hears the same of them. A command whose data no member
 * can read is refused, but only if all of them stand before it: one that had run it would differ from then on.
 */
export class RepairNotices {
  /** The commands of the latest entry that were refused, and their repeats in later ones. The first is of that entry. */
  refused: readonly LoggedCommand[] = [];
  readonly #deps: RepairNoticesDeps;
  readonly #heard = new Map<
    NodeId,
    { readonly notice: RepairNotice; readonly sinceMs: number; readonly atMs: number }
  >();
  #own: Pick<RepairNotice, 'index' | 'lostAt'> = { index: 0, lostAt: null };
  #repeatMs = 0;

  constructor(deps: RepairNoticesDeps) {
    this.#deps = deps;
  }

  get isQuiet(): boolean {
    return this.#heard.size === 0 && this.#own.index === 0;
  }

  /** The entry with refused commands, until a snapshot has it: a restart would not know of the refusal. Else `Infinity`. */
  get unsavedIndex(): Index {
    const index = this.refused[0]?.index;
    return index !== undefined && index > this.#storedIndex ? index : Infinity;
  }

  /** Whether a peer may need a state that this node could not get back to after another snapshot. */
  get keepsSnapshot(): boolean {
    if (this.#heard.size === 0) return false;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    return [...this.#heard.values()].some(
      ({ notice, sinceMs }) =>
        notice.index > this.#storedIndex && runtime.now() - sinceMs < KEEPS_SNAPSHOT * electionTimeoutMs,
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
    if (notice.index === 0) this.#heard.delete(peer);
    else
      this.#heard.set(peer, {
        notice,
        sinceMs: before?.notice.index === notice.index ? before.sinceMs : atMs,
        atMs,
      });
    this.#refuse(notice.refused);
    // The peer may have missed the decision, or have been restarted since.
    if (this.#own.index === 0 && notice.index === this.refused[0]?.index) this.#send([peer]);
  }

  /** See `RepairNotice` for `index` and `lostAt`. */
  turn(now: number, index: Index, lostAt: number | null): void {
    const { connected, core, options } = this.#deps;
    for (const [peer, { atMs }] of this.#heard)
      if (!connected.has(peer) || now - atMs > options.electionTimeoutMs) this.#heard.delete(peer);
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
    this.#refuse(
      [...new Set(offsets)].map((offset) => ({ index, offset })),
      this.#deps.lostCommands?.repeatsOf(index, offsets),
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
    state.refused = this.refused = refused;
    options.logger.error(
      { ...commands[0], commands: refused.length },
      'a command or timer needs data that no node can read, so all of them refuse it',
    );
  }

  #send(peers: readonly NodeId[]): void {
    const { registry, transport } = this.#deps;
    const frame = encodeRepairNotice({ ...this.#own, refused: this.refused });
    for (const peer of peers)
      if (registry.supports(peer, PeerFeature.repair)) transport.send(peer, Lane.data, [frame]);
    transport.flush();
  }
}
