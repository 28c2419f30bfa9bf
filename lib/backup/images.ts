import { readU32 } from '../../protocol/byte-writer.ts';
import { decodeConfig, encodeConfig } from '../../protocol/peer/config-codec.ts';
import type { SnapshotMeta } from '../core/types.ts';
import {
  type Base,
  Bases,
  type History,
  type JournalCopy,
  Journals,
  type Part,
  Parts,
} from './object-names.ts';
import { pipelined, type Repository } from './repository.ts';

/*
 * Bases and copies of the journal are images: content of any size. An image is written as parts, and then its manifest:
 * ```
 * | aboutBytes u32 | about, as JSON | the content after the last part … |
 * ```
 * So it exists only when it is whole, and a small one is a single object.
 */

export const PART_BYTES: number = 4 << 20;
/** Parts in flight. A node has little memory to spare, and a restore has nothing else to do. */
const UPLOADS = 2;
const DOWNLOADS = 4;

export type Chunks = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;
/** What the parts of one image have in common. */
export type PartsId = Omit<Part, 'number'>;

/** What the manifest of a base says besides its name. */
export interface AboutBase {
  readonly clusterId: string;
  readonly machine: string;
  readonly meta: SnapshotMeta;
  /** The key that its writer encrypted with. */
  readonly keyId: string | null;
  /** Whether a copy of the journal was taken at the same moment. */
  readonly hasJournal: boolean;
  /** Whether its machine is a user's, so that the entries after it should have their answers. */
  readonly hasAnswers?: boolean;
  /** For how long its writer keeps backups. */
  readonly keepMs?: number;
  /** How much of the state had to stay in memory. Absent if its machine does not say. */
  readonly memoryBytes?: number | undefined;
  /** The history and its last entry from which the cluster was restored. Absent if the writer has no record of that. */
  readonly restoredFrom?: { readonly history: string; readonly index: number; readonly crc: number };
}

export interface Image<About> {
  readonly about: About;
  readonly parts: number;
  /** Yields the content, verified. The caller owns each chunk. */
  content(): AsyncGenerator<Uint8Array, void, undefined>;
}

export function partsOfBase({ takenMs, writer }: Pick<Base, 'takenMs' | 'writer'>): PartsId {
  return { takenMs, writer, kind: 1 };
}

export function partsOfJournal({ takenMs, writer }: JournalCopy): PartsId {
  return { takenMs, writer, kind: 2 };
}

/**
 * Writes a base. Each chunk is copied before the next is read. `lost` lists the gaps, and is complete after
 * the last chunk.
 */
export async function writeBase(
  repository: Repository,
  history: History,
  unsized: Omit<Base, 'bytes'>,
  { meta, ...about }: AboutBase,
  chunks: Chunks,
  lost: readonly string[] = [],
): Promise<Base> {
  const { parts, rest } = await writeParts(repository, history, partsOfBase(unsized), chunks);
  const base = { ...unsized, bytes: parts * PART_BYTES + rest.length, gaps: lost.length };
  const config = Buffer.from(encodeConfig(meta.config)).toString('base64');
  const stored = { parts, ...about, configIndex: meta.configIndex, config };
  await repository.put(Bases.nameOf(history, base), manifestOf(stored, rest));
  return base;
}

export async function readBase(
  repository: Repository,
  history: History,
  base: Base,
): Promise<Image<AboutBase>> {
  type Stored = Omit<AboutBase, 'meta'> & { readonly configIndex: number; readonly config: string };
  const image = await readImage<Stored>(repository, history, Bases.nameOf(history, base), partsOfBase(base));
  const { configIndex, config, ...about } = image.about;
  const { index, term } = base;
  const meta = { index, term, configIndex, config: decodeConfig(Buffer.from(config, 'base64')) };
  return { ...image, about: { ...about, meta } };
}

/** Resolves to the size of the content. */
export async function writeJournal(
  repository: Repository,
  history: History,
  copy: JournalCopy,
  chunks: Chunks,
): Promise<number> {
  const { parts, rest } = await writeParts(repository, history, partsOfJournal(copy), chunks);
  await repository.put(Journals.nameOf(history, copy), manifestOf({ parts }, rest));
  return parts * PART_BYTES + rest.length;
}

export function readJournal(
  repository: Repository,
  history: History,
  copy: JournalCopy,
): Promise<Image<object>> {
  return readImage(repository, history, Journals.nameOf(history, copy), partsOfJournal(copy));
}

async function writeParts(
  repository: Repository,
  history: History,
  id: PartsId,
  chunks: Chunks,
): Promise<{ parts: number; rest: Uint8Array }> {
  // The operating system allocates the buffer's memory only as it is filled.
  let part = Buffer.allocUnsafeSlow(PART_BYTES);
  let filled = 0;
  let parts = 0;
  const spare: Buffer<ArrayBuffer>[] = [];
  async function* full(): AsyncGenerator<Buffer<ArrayBuffer>> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length;) {
        const taken = chunk.subarray(at, at + PART_BYTES - filled);
        part.set(taken, filled);
        at += taken.length;
        if ((filled += taken.length) < PART_BYTES) continue;
        yield part;
        part = spare.pop() ?? Buffer.allocUnsafeSlow(PART_BYTES);
        filled = 0;
      }
    }
  }
  const put = (bytes: Buffer<ArrayBuffer>): Promise<Buffer<ArrayBuffer>> =>
    repository.put(Parts.nameOf(history, { ...id, number: parts++ }), bytes).then(() => bytes);
  for await (const free of pipelined(full(), () => UPLOADS, put)) spare.push(free);
  return { parts, rest: part.subarray(0, filled) };
}

function manifestOf(about: object, rest: Uint8Array): Uint8Array {
  const text = Buffer.from(JSON.stringify(about));
  const manifest = Buffer.concat([Buffer.alloc(4), text, rest]);
  manifest.writeUInt32LE(text.length);
  return manifest;
}

async function readImage<About>(
  repository: Repository,
  history: History,
  name: string,
  id: PartsId,
): Promise<Image<About>> {
  const manifest = await repository.get(name);
  const restAt = 4 + readU32(manifest, 0);
  const text = Buffer.from(manifest.subarray(4, restAt)).toString();
  const { parts, ...about } = JSON.parse(text) as { parts: number };
  const names = Array.from({ length: parts }, (_, number) => Parts.nameOf(history, { ...id, number }));
  return {
    about: about as About,
    parts,
    async *content() {
      yield* pipelined(
        names,
        () => DOWNLOADS,
        (part) => repository.get(part),
      );
      yield manifest.subarray(restAt);
    },
  };
}
