import { ByteWriter, readU32, readU64 } from '../byte-writer.ts';

const HEADER_BYTES = 20;

/** The digests of the last entries of a term, from index `first` on. */
export interface TermTail {
  readonly term: number;
  readonly first: number;
  readonly digests: readonly number[];
}

/** Writes `| term u64 | first u64 | count u32 | digest u32 … |` for each tail. */
export function encodeTermTails(tails: readonly TermTail[]): Uint8Array {
  const out = new ByteWriter(1024);
  for (const { term, first, digests } of tails) {
    out.u64(term).u64(first).u32(digests.length);
    for (const digest of digests) out.u32(digest);
  }
  return out.take();
}

/** Returns null if the bytes are malformed. */
export function decodeTermTails(bytes: Uint8Array): TermTail[] | null {
  const tails: TermTail[] = [];
  for (let at = 0; at < bytes.length;) {
    const start = at + HEADER_BYTES;
    if (start > bytes.length) return null;
    const length = readU32(bytes, at + 16);
    if (start + 4 * length > bytes.length) return null;
    const digests = Array.from({ length }, (_, i) => readU32(bytes, start + 4 * i));
    tails.push({ term: readU64(bytes, at), first: readU64(bytes, at + 8), digests });
    at = start + 4 * length;
  }
  return tails;
}
