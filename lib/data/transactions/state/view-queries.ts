import { type ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { writeArrayHeader, writeNil, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import { OPEN_VIEW } from '../../../machine/abilities.ts';
import type { Siblings } from '../../../machine/combined/combine.ts';
import { MAX_VIEW_AGE_MS, type PartView, ReadView, type ReadViews } from '../../../machine/read-views.ts';
import { type Having, holdersOf, route } from '../../../machine/router.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import { askMachine, type QueryMeta, type StateMachine } from '../../../machine/state-machine.ts';

/** A transaction that shared an older view would get much less than `MAX_VIEW_AGE_MS`. */
const SHARED_FOR_MS = 1000;

/** A query of a transaction, as `Transactions.read` has brought it. */
export interface ViewQuery {
  readonly reader: number;
  /** Of the view that the reader has; null if it has none yet. */
  readonly index: number | null;
  /** See `ReadView.scope`. */
  readonly scope: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** Answers the queries of transactions from views of the other parts. */
export class ViewQueries {
  readonly #siblings: Siblings;
  #viewed: readonly Having<typeof OPEN_VIEW>[] | undefined;
  #newest: ReadView | undefined;

  constructor(siblings: Siblings) {
    this.#siblings = siblings;
  }

  /** Writes `[index, term, status, body]` with the answer of the query, or a refusal. */
  answer(views: ReadViews, query: ViewQuery, bytes: Uint8Array, out: ByteWriter, meta: QueryMeta): number {
    const { reader, index, scope, start, end } = query;
    const owner = this.#siblings.ownerOf(bytes, start, end);
    // Without this, a query could reach into a namespace.
    const part =
      owner?.dryRun === undefined ? undefined : route(owner, OPEN_VIEW, bytes, start, end)?.machine;
    if (part === undefined) return refuseWith(out, Status.conflict, 'notInView');
    const { timeMs } = meta;
    let view = views.of(out, reader, timeMs);
    const { provisional } = views;
    // The query that opened the view may have waited for a page, and be retried after another node has become
    // leader.
    let term = view?.provisionalTerm ?? 0;
    const opens = view === undefined && index === null;
    if (opens) {
      views.join(out, reader, (view = this.#open(scope, meta, timeMs)));
      if ((term = provisional.term) !== 0) view.provisionalTerm = term;
    }
    if (
      view === undefined ||
      view.end !== null ||
      view.index !== (index ?? view.index) ||
      !isSame(view.scope, scope)
    )
      return refuseEnded(out, view?.end ?? 'viewLost', views);
    const before = out.position;
    writeArrayHeader(out, 4);
    writeUint(out, view.index);
    writeUint(out, (index === null && term) || provisional.term);
    const statusAt = out.position;
    writeNil(out);
    let status: number | null;
    try {
      status =
        view.index === meta.index
          ? askMachine(owner as StateMachine, bytes, start, end, out, metaOf(view, meta))
          : (this.#viewOf(view, part)?.query(bytes, start, end, out) ?? null);
    } catch (error) {
      // The client never learns of the view, which would keep a vacuum waiting until it is too old.
      if (opens && error instanceof UnreadablePage) views.release(out, reader);
      throw error;
    }
    if (status !== null) {
      out.buffer[statusAt] = status;
      provisional.isTaken = true;
      return Status.ok;
    }
    out.position = before;
    return refuseWith(out, Status.conflict, 'notInView');
  }

  /** The part is another object if its namespace was made or restored since, but it has the same place. */
  #viewOf(view: ReadView, part: Having<typeof OPEN_VIEW>): PartView | undefined {
    return view.parts[this.#parts().indexOf(part)];
  }

  #open(scope: Uint8Array, meta: QueryMeta, timeMs: number): ReadView {
    const newest = this.#newest;
    const isFresh =
      newest?.index === meta.index && newest.end === null && timeMs - newest.openedMs < SHARED_FOR_MS;
    if (isFresh && isSame(newest.scope, scope) && !this.#hasLateTimer(timeMs)) return newest;
    const parts = this.#parts().map((part) => part[OPEN_VIEW](meta));
    return (this.#newest = new ReadView(meta.index, timeMs, copyOf(scope, 0, scope.length), parts));
  }

  /** Whether a timer is overdue. If so, even a recent view may show something that has expired since. */
  #hasLateTimer(timeMs: number): boolean {
    const siblings = this.#siblings;
    return (
      siblings.members?.some(
        (member) => member.dryRun !== undefined && (siblings.dueMsOf?.(member) ?? Infinity) <= timeMs,
      ) === true
    );
  }

  #parts(): readonly Having<typeof OPEN_VIEW>[] {
    return (this.#viewed ??= (this.#siblings.members ?? [])
      .filter((member) => member.dryRun !== undefined)
      .flatMap((member) => Array.from(holdersOf(member, OPEN_VIEW), ({ machine }) => machine)));
  }
}

/** Nothing expires between two reads of a view. */
function metaOf({ openedMs }: ReadView, { index, revision }: QueryMeta): QueryMeta {
  return { index, revision, timeMs: openedMs, isOfView: true };
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && (a.length === 0 || Buffer.compare(a, b) === 0);
}

function refuseEnded(
  out: ByteWriter,
  end: NonNullable<ReadView['end']>,
  { maxHeldBytes }: ReadViews,
): number {
  if (end === 'viewLost') return refuseWith(out, Status.conflict, end);
  return refuseWith(out, Status.limit, end, end === 'viewTooOld' ? MAX_VIEW_AGE_MS : maxHeldBytes);
}
