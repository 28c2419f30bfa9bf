import { readU32 } from '../../../protocol/byte-writer.ts';
import type { OfferedCopy } from '../../../protocol/peer/peer-log-repair.ts';
import { readRecordHeader, recordBytes } from '../../../protocol/record.ts';
import { type EntryId, EntryKind, type Index, type Term } from '../../core/types.ts';
import { verifyBody } from '../segments/log-record.ts';
import { combineCopies, correctBody, CorrectionLimit } from '../segments/correct-record.ts';

/** Where the bytes of records are. What it returns is valid until the next call. */
export interface RecordSource {
  read(offset: number, size: number): Uint8Array;
}

/** What one disk has of an entry. */
export interface EntryCopy extends EntryId {
  /** The term of the entry before it; 0 if it is not known. */
  readonly prevTerm: Term;
  /** Identifies the disk that has this copy: 0 for this node's own disk. */
  readonly witness: number;
  /**
   * Whether a block's checksum covers the record's header. Otherwise the bytes only look like a record: they
   * may be part of a client's value, or a sector that was meant for another file.
   */
  readonly isProven: boolean;
  readonly isWhole: boolean;
  readonly isBatch: boolean;
  /** Set if it is only likely to be right: a bit was corrected that no other copy confirms, or no block proves it. */
  readonly doubt?: 'bit' | 'unproven';
  readonly headerCrc: number;
  /** Null if only index and terms are known. */
  readonly source: RecordSource | null;
  readonly offset: number;
  readonly size: number;
}

const NO_RECORD = { isWhole: false, isBatch: false, headerCrc: 0, source: null, offset: 0, size: 0 } as const;

export function nameOnly({ index, term }: EntryId, witness: number): EntryCopy {
  return { index, term, prevTerm: 0, witness, isProven: true, ...NO_RECORD };
}

export function bytesOfCopy({ source, offset, size }: EntryCopy): Uint8Array {
  return source?.read(offset, size) ?? new Uint8Array(0);
}

/**
 * Turns an offered copy into a copy in memory. A record whose header names another entry counts as absent.
 */
export function copyOfOffer({ record, ...entry }: OfferedCopy, witness: number): EntryCopy {
  const header = readRecordHeader(record, 0);
  const isIt = header?.index === entry.index && header.term === entry.term;
  if (!isIt || recordBytes(header.bodyBytes) !== record.length) return { ...entry, witness, ...NO_RECORD };
  const [isWhole, headerCrc] = [verifyBody(record, 0), readU32(record, 4)];
  return {
    ...entry,
    witness,
    isWhole,
    isBatch: header.kind === EntryKind.batch,
    headerCrc,
    source: { read: () => record },
    offset: 0,
    size: record.length,
  };
}

/**
 * Copies of entries, from any logs of one cluster. Index and term identify an entry and all entries before it (Raft 5.3),
 * so it does not matter who has a copy, or whether it is committed, or has been replaced there.
 */
export class EntryCopies {
  /**
   * From this entry on, no further copies can be expected, so copies that are only probably right are
   * accepted too.
   */
  lastResortFrom: Index = Infinity;
  /** Set if every doubtful entry is shown to an operator, so that more doubtful copies may be accepted. */
  isForOperator = false;
  readonly #byIndex = new Map<Index, EntryCopy[]>();
  /** The lowest index of each term that a block proves. */
  readonly #firstOfTerm = new Map<Term, Index>();

  /** Returns whether the copy adds anything. */
  add(copy: EntryCopy): boolean {
    const { index, term, isProven } = copy;
    if (isProven && index < (this.#firstOfTerm.get(term) ?? Infinity)) this.#firstOfTerm.set(term, index);
    const known = this.#byIndex.get(index);
    if (known === undefined) this.#byIndex.set(index, [copy]);
    else if (known.some((other) => isAsGood(other, copy))) return false;
    else known.push(copy);
    return true;
  }

  /** Records that an entry exists. */
  addName(entry: EntryId, witness: number): void {
    this.add(nameOnly(entry, witness));
  }

  /** All copies with this index, in the order in which they were added. */
  at(index: Index): readonly EntryCopy[] {
    return this.#byIndex.get(index) ?? [];
  }

  /**
   * The credible copies with this index. Two disks may agree on a false record inside a client's value, so
   * mere agreement is a last resort.
   */
  credibleAt(index: Index): EntryCopy[] {
    const all = this.at(index);
    const isLastResort = index >= this.lastResortFrom;
    return all.filter(
      (copy) =>
        copy.isProven ||
        (isLastResort && this.isForOperator) ||
        all.some((other) => confirms(other, copy) && (other.isProven || isLastResort)),
    );
  }

  /** Returns the term of the entry before this one; 0 if it is not known. */
  termBefore({ index, term }: EntryId): Term {
    const linked = this.credibleAt(index).find((copy) => copy.term === term && copy.prevTerm !== 0);
    // A leader never replaces its own entries.
    return linked?.prevTerm ?? ((this.#firstOfTerm.get(term) ?? Infinity) < index ? term : 0);
  }

  /** Returns the highest term, up to `term`, that any log has had at `index` or before it; 0 if there is none. */
  highestTermBy(index: Index, term: Term): Term {
    let highest = 0;
    for (const [each, first] of this.#firstOfTerm)
      if (first <= index && each <= term) highest = Math.max(highest, each);
    return highest;
  }

  /** Returns a whole copy of an entry, which may be made of damaged ones; null if there is none. */
  wholeCopy({ index, term }: EntryId): EntryCopy | null {
    const credible = this.credibleAt(index).filter((copy) => copy.term === term && copy.source !== null);
    const model = credible.find(({ isProven }) => isProven) ?? credible[0];
    if (model === undefined) return null;
    const copies = credible.filter(
      ({ headerCrc, size }) => headerCrc === model.headerCrc && size === model.size,
    );
    const found = copies.find(({ isWhole }) => isWhole) ?? this.#makeWhole(copies);
    return found === null || model.isProven ? found : { doubt: 'unproven', ...found };
  }

  #makeWhole(copies: readonly EntryCopy[]): EntryCopy | null {
    const { index, term } = copies[0]!;
    const damaged = copies.map((copy) => Uint8Array.from(bytesOfCopy(copy)));
    const corrected = (limitBytes: number): Uint8Array | undefined =>
      damaged.find((bytes) => correctBody(bytes, 0, limitBytes) !== null);
    const sure = combineCopies(damaged) ?? corrected(CorrectionLimit.atOnce);
    const record = sure ?? (this.isForOperator ? corrected(CorrectionLimit.byOperator) : undefined);
    if (record === undefined) return null;
    const made = copyOfOffer({ index, term, prevTerm: 0, isProven: true, record }, MADE);
    if (!made.isWhole) return null;
    return sure === undefined ? { ...made, doubt: 'bit' } : made;
  }
}

function confirms(one: EntryCopy, other: EntryCopy): boolean {
  return one.witness !== other.witness && one.headerCrc === other.headerCrc;
}

/** The witness of a copy that was made of damaged ones. */
const MADE = -1;

function isAsGood(known: EntryCopy, next: EntryCopy): boolean {
  return (
    known.witness === next.witness &&
    known.term === next.term &&
    known.size >= next.size &&
    known.prevTerm >= next.prevTerm &&
    (known.isWhole || !next.isWhole) &&
    (known.isProven || !next.isProven)
  );
}
