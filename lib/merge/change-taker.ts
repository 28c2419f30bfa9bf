import { MergedKind } from '../../protocol/machines/merged.ts';
import type { ComparedState, Comparison } from './comparison.ts';
import type { Position } from './position.ts';
import { ChangeOp, type ChangeReader } from './change-record.ts';
import type { Replica } from './replicas.ts';
import type { Version } from './versions.ts';

/** The result of applying a change. */
export type ChangeOutcome = 'new' | 'known' /** Earlier changes, or decisions, are missing. */ | 'early';

/** The state to which changes are applied. */
export interface WholeState extends ComparedState {
  readonly comparison: Comparison;
}

/** Applies changes, both this replica's own and those of others. */
export class ChangeTaker {
  readonly #state: WholeState;

  constructor(state: WholeState) {
    this.#state = state;
  }

  take(change: ChangeReader): ChangeOutcome {
    const { store, seen, decisions, recent } = this.#state;
    const { kind, number, decision, bytes, nameAt, nameEnd } = change;
    const replica = seen.replicas.at(bytes, change.replicaAt);
    if (number <= replica.seen || (replica.retiredBy > 0 && number > replica.last)) return 'known';
    if (number !== replica.seen + 1 || decision > decisions.latest) return 'early';
    const isRemoved = seen.isRemovedEarly(replica, number);
    seen.advance(replica, number);
    if (number === replica.last) seen.replicas.fold(decisions.latest);
    recent.add(replica.slot, bytes, change.at, change.end);
    if (decisions.hasDropped(kind, bytes, nameAt, nameEnd, decision)) return 'new';
    store.select(kind, bytes, nameAt, nameEnd);
    if (kind === MergedKind.counter) {
      const sums = store.sums();
      sums.add(replica, number, change.by);
      store.setSums(sums);
      return 'new';
    }
    const before = store.versions(bytes, change.keyAt, change.keyEnd);
    const after = this.#withoutReplaced(change, before);
    if (change.op === ChangeOp.put && !isRemoved && !this.#isKnown(change, before, replica)) {
      const { stamp, valueAt: start, end } = change;
      after.push({ replica, number, stamp, bytes, start, end });
    }
    store.setVersions(before, after);
    return 'new';
  }

  /** Returns the versions that the change did not replace, and records which ones it did. */
  #withoutReplaced(change: ChangeReader, before: readonly Version[]): Version[] {
    const { seen } = this.#state;
    if (change.replaced === 0) return [...before];
    const position = positionOf(change);
    let after = [...before];
    for (let i = 0; i < change.replaced; i++) {
      const at = change.replacedAt(i);
      const replica = seen.replicas.at(change.bytes, at);
      const number = change.numberAt(at);
      after = after.filter((version) => version.replica !== replica || version.number !== number);
      seen.remove(replica, number, position);
    }
    return after;
  }

  /** Whether the version that a put wrote has already arrived in another way, or has since been removed. */
  #isKnown(change: ChangeReader, before: readonly Version[], replica: Replica): boolean {
    const { number } = change;
    return (
      before.some((version) => version.number === number && version.replica === replica) ||
      (this.#state.comparison.progress !== null &&
        this.#state.comparison.hasRemoved(replica, number, positionOf(change)))
    );
  }
}

function positionOf({ kind, bytes, nameAt, nameEnd, keyAt, keyEnd }: ChangeReader): Position {
  return { kind, name: bytes.subarray(nameAt, nameEnd), key: bytes.subarray(keyAt, keyEnd) };
}
