import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { ChunkReader, damaged, ownedChunks } from '../../bytes/chunk-reader.ts';
import { discardViews, releaseViews } from '../shared/release-views.ts';
import { readRecord } from '../shared/snapshot-stream.ts';
import type { SnapshotView, StateMachine } from '../state-machine.ts';
import { offerChunks, borrowChunks, checkedView } from '../shared/snapshot-chunks.ts';

/**
 * A snapshot of several machines:
 * ```
 * | record: activated names, joined by newlines | machines u32 |   then for each machine
 * | record: name | version u32 | piece … | 0 u32 |
 * record and piece: | bytes u32 | … |
 * ```
 * The version is far higher than that of any machine that existed before it was combined, so that earlier versions of a
 * program refuse these snapshots.
 */
export const COMBINED_VERSION = 65_536;
const MAX_NAMES_BYTES = 1 << 16;

export type Section = Pick<StateMachine, 'name' | 'version' | 'oldestVersion' | 'snapshot' | 'restore'>;

export class CombinedSnapshot implements SnapshotView {
  readonly #activated: readonly string[];
  readonly #sections: { readonly name: string; readonly version: number; readonly view: SnapshotView }[] = [];

  constructor(machines: readonly Section[], activated: readonly string[]) {
    this.#activated = activated;
    try {
      for (const machine of machines) {
        const view = checkedView(machine.snapshot());
        this.#sections.push({ name: machine.name, version: view.version ?? machine.version, view });
      }
    } catch (error) {
      discardViews([this]);
      throw error;
    }
  }

  get bytesAtOnce(): number {
    return this.#sections.reduce((sum, { view }) => sum + (view.bytesAtOnce ?? 0), 0);
  }

  chunks(): Generator<Uint8Array, void, undefined> {
    return offerChunks(this.#chunks());
  }

  *#chunks(): Generator<Uint8Array, void, undefined> {
    const out = new ByteWriter(1024);
    writeRecord(out, this.#activated.join('\n'));
    out.u32(this.#sections.length);
    for (const { name, version, view } of this.#sections) {
      writeRecord(out, name);
      out.u32(version);
      for (const piece of borrowChunks(view)) {
        if (piece.length > 0) {
          out.u32(piece.length);
          yield out.buffer.subarray(0, out.position);
          out.clear();
        }
        yield piece;
      }
      out.u32(0);
    }
    yield out.buffer.subarray(0, out.position);
  }

  release(): unknown {
    return releaseViews(this.#sections.map(({ view }) => view));
  }
}

/**
 * Restores each machine from its section. Returns the activated names.
 *
 * @throws CordwoodError `SNAPSHOT_DAMAGED`, `INCOMPATIBLE_VERSION`
 */
export async function readSections(
  chunks: AsyncIterable<Uint8Array>,
  machineOf: (name: string) => Section | undefined,
): Promise<string[]> {
  const reader = new ChunkReader(chunks);
  try {
    const names = await readText(reader);
    const count = await reader.u32();
    for (let i = 0; i < count; i++) {
      const name = await readText(reader);
      const version = await reader.u32();
      const machine = machineOf(name);
      const oldest = machine?.oldestVersion ?? machine?.version ?? 0;
      if (machine === undefined || version > machine.version || version < oldest)
        throw unknownVersion(name, version);
      const pieces = new Pieces(reader);
      await machine.restore(ownedChunks(pieces.read()), version);
      await pieces.end(name);
    }
    if (!(await reader.atEnd())) throw damaged('there are unexpected bytes after the last part');
    return names === '' ? [] : names.split('\n');
  } finally {
    await reader.close();
  }
}

export function unknownVersion(name: string, version: number): CordwoodError {
  const message =
    `The snapshot has the part "${name}" version ${version}, which this node ` +
    'does not support. Start the node with the code that wrote the snapshot.';
  return new CordwoodError('INCOMPATIBLE_VERSION', message);
}

function writeRecord(out: ByteWriter, text: string): void {
  const bytes = Buffer.from(text);
  out.u32(bytes.length).bytes(bytes);
}

async function readText(reader: ChunkReader): Promise<string> {
  const { start, end } = await readRecord(reader, MAX_NAMES_BYTES);
  return reader.buffer.toString('utf8', start, end);
}

/** Reads the pieces of one section, even if the machine does not read them all. */
class Pieces {
  readonly #reader: ChunkReader;
  #rest = 0;
  #ended = false;

  constructor(reader: ChunkReader) {
    this.#reader = reader;
  }

  /** Yields the bytes as they arrive. Each piece is valid until the next one is requested. */
  async *read(): AsyncGenerator<Uint8Array, void, undefined> {
    const reader = this.#reader;
    while (!(await this.#isOver())) {
      if (reader.available === 0) await reader.fill(1);
      const length = Math.min(this.#rest, reader.available);
      const piece = new Uint8Array(reader.buffer.buffer, reader.buffer.byteOffset + reader.at, length);
      reader.at += length;
      this.#rest -= length;
      yield piece;
    }
  }

  /** Moves to the end of the section. Throws `SNAPSHOT_DAMAGED` if there is unread content. */
  async end(name: string): Promise<void> {
    if (!(await this.#isOver())) throw damaged(`the part "${name}" left bytes unread`);
  }

  async #isOver(): Promise<boolean> {
    if (this.#rest > 0) return false;
    if (!this.#ended) this.#rest = await this.#reader.u32();
    this.#ended = this.#rest === 0;
    return this.#ended;
  }
}
