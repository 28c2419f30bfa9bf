import { ByteWriter, copyOf } from '../../../../../protocol/byte-writer.ts';
import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import { isIntact, RECORD_HEADER_BYTES, seedAt } from '../../../../bytes/paging/page-record.ts';
import type { Pager } from '../../../../bytes/paging/pager.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { PageJob } from './page-job.ts';
import type { Store } from '../stores.ts';

/*
 * Replicas of a user's machine may order the properties of a value differently, and parts of two such encodings make a wrong
 * value. So a part is replaced alone only if its own record verifies with it. Otherwise one peer sends the whole value, and all
 * bad parts are replaced at once: one that was left might come back later, in the old encoding.
 */

/**
 * Returns the length of the value if it must be fetched as a whole; 0 if the part that the job has fetched is
 * sufficient.
 */
export function wholeBytesFor(pager: Pager, job: PageJob): number {
  const [place, { content, part }] = [job.place!, job.store!];
  if (place.span === null || job.isWidened || part.machine.isStable === true) return 0;
  const last = content.partsOf?.(place).at(-1)!.place.span;
  if (!last || last.offset === 0) return 0;
  return verifiesWith(pager, job.page, job.content.subarray(0, place.span.bytes))
    ? 0
    : last.offset + last.bytes;
}

/** Whether the checksum of a damaged record holds if its slab begins with `content`. */
function verifiesWith(
  pager: Pager,
  { file, position, bytes, isCorrupt }: BadPage,
  content: Uint8Array,
): boolean {
  if (!isCorrupt || file.number === 0 || position >= file.writtenBytes) return false;
  const record = copyOf(pager.files!.device.read(file.number, position, RECORD_HEADER_BYTES + bytes));
  if (record.length < RECORD_HEADER_BYTES + bytes) return false;
  record.set(content, RECORD_HEADER_BYTES);
  return isIntact(record, 0, bytes, seedAt(file, position));
}

/** Whether `page` is a part of the value at `place`. */
export function isPartOf({ content, pool }: Store, place: Place, page: BadPage | null): boolean {
  return page?.pool === pool && content.partsOf!(place).some(({ slab }) => slab === page.slab);
}

/**
 * Replaces `page` and all other bad parts of its value. Returns false, and changes nothing, unless the
 * readable parts match `value`.
 */
export function refillValue(
  { content, pool }: Store,
  page: BadPage,
  place: Place,
  value: Uint8Array,
): boolean {
  const own = new ByteWriter();
  const bad = new Map<number, Uint8Array>();
  for (const part of content.partsOf!(place)) {
    const { offset, bytes } = part.place.span!;
    const theirs = value.subarray(offset, offset + bytes);
    own.clear();
    if (theirs.length !== bytes) return false;
    if (part.slab === page.slab || content.copy(part.place, own, () => false).end !== 'all')
      bad.set(part.slab, theirs);
    else if (Buffer.compare(own.buffer.subarray(0, own.position), theirs) !== 0) return false;
  }
  for (const [slab, bytes] of bad) pool.refill(slab, bytes);
  return true;
}
