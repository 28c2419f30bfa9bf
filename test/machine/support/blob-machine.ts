import { buffer } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import type { SnapshotView, StateMachine } from '../../../lib/machine/index.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';

/** Returns bytes in which every 32-bit word is unique. */
export function patternOf(bytes: number): Buffer {
  return Buffer.from(Uint32Array.from({ length: bytes / 4 }, (_, i) => i).buffer);
}

/** Appends each command to its content. Commands and queries return the checksum of the content. */
export class BlobMachine implements StateMachine {
  readonly name = 'blob';
  readonly version = 1;
  content: Buffer;

  constructor(content: Buffer = Buffer.alloc(0)) {
    this.content = content;
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number {
    this.content = Buffer.concat([this.content, bytes.subarray(start, end)]);
    return this.query(bytes, start, end, out);
  }

  query(_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number {
    writeValue(out, crc32(this.content));
    return Status.ok;
  }

  snapshot(): SnapshotView {
    const { content } = this;
    return { chunks: () => [content], release: () => undefined };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.content = await buffer(chunks);
  }
}

/** Produces its snapshot asynchronously from one reused buffer, and waits for the real event loop as file I/O would. */
export class StreamingBlobMachine extends BlobMachine {
  override snapshot(): SnapshotView {
    const { content } = this;
    return {
      async *chunks() {
        const reused = Buffer.alloc(10_000);
        for (let at = 0; at < content.length; at += reused.length) {
          await setImmediate();
          yield reused.subarray(0, content.copy(reused, 0, at));
        }
      },
      release: () => undefined,
    };
  }

  override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await super.restore(chunks);
    await setImmediate();
  }
}
