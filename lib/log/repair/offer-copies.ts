import { MAX_PEER_BODY_BYTES } from '../../../protocol/constants.ts';
import {
  type EntryRange,
  MAX_OFFERED_COPIES,
  type OfferedCopy,
} from '../../../protocol/peer/peer-log-repair.ts';
import type { Index } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, readAt, withFile } from '../disk/disk.ts';
import type { LogImage } from '../segments/log-image.ts';
import { bytesOfCopy, type EntryCopies } from './entry-copies.ts';
import { MAX_WANTED_ENTRIES } from './log-assembly.ts';

/** An offer ends after so many bytes, because appends wait meanwhile. */
const OFFER_BYTES = 1 << 20;
const MAX_RECORD_BYTES = MAX_PEER_BODY_BYTES - OFFER_BYTES;
const NOTHING = new Uint8Array(0);

/** A copy whose record is read only if it is wanted. */
type Held = Omit<OfferedCopy, 'record'> & { readonly size: number; read(): Uint8Array };

/** Returns what a log in use has of these entries. A damaged record is offered too, because most of it is still right. */
export function offerOfImage(disk: Disk, image: LogImage, range: EntryRange): OfferedCopy[] {
  return offer(range, (index) => {
    if (index < Math.max(1, image.prevIndex) || index > image.lastIndex) return [];
    const segment = image.find(index);
    const size = segment?.sizeOf(index) ?? 0;
    const read = (): Uint8Array =>
      withFile(disk, disk.open(segment!.path, 'read'), (fd) =>
        readAt(disk, fd, segment!.offsetOf(index), size),
      );
    const prevTerm = index > image.prevIndex ? image.termAt(index - 1) : 0;
    return [{ index, term: image.termAt(index), prevTerm, isProven: true, size, read }];
  });
}

/**
 * Like `offerOfImage`, for a damaged log. Copies from other nodes are omitted, or they would count as a
 * second witness.
 */
export function offerOfRemains(copies: EntryCopies, range: EntryRange): OfferedCopy[] {
  return offer(range, (index) =>
    copies
      .at(index)
      .filter(({ witness }) => witness === 0)
      .map((copy) => ({ ...copy, read: () => Buffer.from(bytesOfCopy(copy)) }))
      .reverse(),
  );
}

function offer({ first, last }: EntryRange, heldAt: (index: Index) => readonly Held[]): OfferedCopy[] {
  const offered: OfferedCopy[] = [];
  const lowest = Math.max(first, last - MAX_WANTED_ENTRIES + 1);
  // The entry after the range is offered without its record, because its `prevTerm` gives the term of the
  // entry `last`.
  for (let at = last + 1, bytes = 0; at >= lowest && bytes < OFFER_BYTES; at--) {
    for (const held of heldAt(at)) {
      const { index, term, prevTerm, isProven, size } = held;
      const isSent = at <= last && size > 0 && bytes + size <= MAX_RECORD_BYTES;
      const record = (isSent ? attempt(() => held.read()) : null) ?? NOTHING;
      if (isProven || record.length > 0) offered.push({ index, term, prevTerm, isProven, record });
      bytes += record.length;
    }
  }
  return offered.slice(0, MAX_OFFERED_COPIES);
}
