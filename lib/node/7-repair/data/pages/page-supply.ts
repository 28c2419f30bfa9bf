import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { Lane, MAX_PEER_BODY_BYTES } from '../../../../../protocol/constants.ts';
import {
  encodeRepairAnswer,
  type RepairAnswer,
  type RepairPiece,
  type RepairQuestion,
} from '../../../../../protocol/peer/peer-repair.ts';
import { type BadPage, mayComeBack } from '../../../../bytes/paging/bad-pages.ts';
import { canElect } from '../../../../core/quorum.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import { LOSS } from '../../../../machine/abilities.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { Rewind } from './rewind.ts';
import { storesOf } from '../stores.ts';
import type { Applier } from '../../../3-apply-writes/apply/applier.ts';
import type { AnswerCheck } from '../../../3-apply-writes/answers/answer-check.ts';

/** An answer ends after so many bytes, or so many reads, because clients wait meanwhile. */
const ANSWER_BYTES = 512 << 10;
const ANSWER_READS = 4;
const MAX_PIECE_BYTES = MAX_PEER_BODY_BYTES - 2 * ANSWER_BYTES;

const ABSENT: RepairPiece = { content: new Uint8Array(0), end: 'absent', rest: null };

export interface PageSupplyDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'state' | 'options' | 'transport' | 'wake'
> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly answers: Pick<AnswerCheck, 'mayDiffer'>;
}

/** The parts of this node's own repair that affect what it can supply. */
export interface OwnRepair {
  readonly rewind: Pick<Rewind, 'begin' | 'isWanted' | 'reach'>;
  /** Whether the next entry needs a page that no other node has supplied. */
  readonly blocked: { readonly isStuck: boolean };
  /** Whether a page is corrupt, or has been unreadable for longer than a transient fault lasts. */
  readonly fetch: { isSettled(page: BadPage): boolean };
}

/**
 * Answers the queries of peers that have bad pages. It stores no query: a peer repeats its query until the
 * answer is ready.
 */
export class PageSupply {
  readonly #deps: PageSupplyDeps;
  readonly #own: OwnRepair;
  /**
   * For each peer that cannot go beyond an entry: that entry. This node stops there too, as long as the peer
   * keeps asking.
   */
  readonly #holds = new Map<NodeId, { readonly last: Index; readonly untilMs: number }>();

  constructor(deps: PageSupplyDeps, own: OwnRepair) {
    this.#deps = deps;
    this.#own = own;
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    let limit = Infinity;
    if (this.#holds.size > 0) for (const { last } of this.#holds.values()) limit = Math.min(limit, last);
    return limit;
  }

  release(peer: NodeId): void {
    if (this.#holds.delete(peer)) this.#deps.wake();
  }

  turn(now: number): void {
    for (const [peer, { untilMs }] of this.#holds) if (now >= untilMs) this.release(peer);
  }

  handle(peer: NodeId, query: RepairQuestion): void {
    const { applier, transport, wake } = this.#deps;
    let state = this.#prepare(peer, query);
    const pieces = state === 'ready' ? this.#copy(query) : [];
    if (state === 'ready' && pieces.length === 0) state = 'later';
    transport.send(peer, Lane.data, [
      encodeRepairAnswer({
        token: query.token,
        state,
        index: applier.applied,
        pieces,
      }),
    ]);
    transport.flush();
    wake();
  }

  /**
   * Starts to move the state to an entry between `first` and `last`, and returns whether the query can be
   * answered.
   */
  #prepare(peer: NodeId, { first, last }: RepairQuestion): RepairAnswer['state'] {
    const { answers, applier, core, options, state } = this.#deps;
    const { blocked, rewind } = this.#own;
    const isBroken = core.installing || state.pager.failure !== null;
    const isPast = last !== null && (applier.applied > last || state.pager.failure !== null);
    if (
      answers.mayDiffer ||
      (core.quarantined && (isBroken || applier.applied === 0)) ||
      (isPast && rewind.reach > last)
    )
      return 'unable';
    const isFull = state.pager.room.level === 'full';
    const isInMinority =
      core.leader === 0 && !canElect(core.config, (id) => id === options.id || this.#deps.connected.has(id));
    const lacksEntries = core.commitIndex < first && (isFull || isInMinority);
    const cannotAdvance =
      blocked.isStuck || core.quarantined || lacksEntries || (isFull && state.pager.isBehind);
    if (cannotAdvance && applier.applied < first) return 'unable';
    if (last !== null)
      this.#holds.set(peer, { last, untilMs: options.runtime.now() + options.electionTimeoutMs });
    if (isPast && !isBroken && !rewind.isWanted) {
      options.logger.info(
        { peer, index: last },
        "this node is rebuilding its state at an earlier log entry, in order to repair a peer's page",
      );
      rewind.begin();
    }
    return isBroken || isPast || applier.applied < first ? 'later' : 'ready';
  }

  #copy({ ranges }: RepairQuestion): RepairPiece[] {
    const { machine, pager } = this.#deps.state;
    const stores = new Map(storesOf(machine).map((store) => [store.name, store]));
    const pieces: RepairPiece[] = [];
    const out = new ByteWriter(4096);
    const lastRead = pager.reads + ANSWER_READS;
    const isEnough = (): boolean => out.position >= ANSWER_BYTES || pager.reads >= lastRead;
    for (const { store: name, ...range } of ranges) {
      const store = stores.get(name);
      const start = out.position;
      const copied = store?.content.copy(range, out, isEnough) ?? { end: 'absent' };
      const content = out.buffer.subarray(start, out.position);
      const awaited = copied.end === 'unreadable' &&
        mayComeBack(copied.page) && { awaitedFile: copied.page.file.number };
      if (copied.end === 'absent' || content.length > MAX_PIECE_BYTES) pieces.push(ABSENT);
      // The error may be transient, and the peer would mistake it for a loss.
      else if (
        copied.end === 'unreadable' &&
        copied.page.absence === null &&
        !this.#own.fetch.isSettled(copied.page)
      )
        break;
      // If this replica's keys may differ from the peer's, only a whole snapshot of this node helps, and not
      // even that if this node cannot read some of the keys.
      else if (store!.part.machine[LOSS]?.keysDiffer?.() === true)
        pieces.push(
          copied.end === 'unreadable' ? { ...ABSENT, end: 'unreadable', rest: range, ...awaited } : ABSENT,
        );
      else {
        const rest = copied.end === 'all' ? null : copied.rest;
        const stub = copied.end === 'unreadable' ? copied.stub : undefined;
        pieces.push({
          content,
          end: copied.end,
          rest,
          ...(stub && { stub }),
          ...awaited,
        });
      }
      if (isEnough()) break;
    }
    return pieces;
  }
}
