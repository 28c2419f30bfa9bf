import { connect, type Socket } from 'node:net';
import { ByteWriter, readU32 } from '../../../../protocol/byte-writer.ts';
import {
  beginFrame,
  encodePreamble,
  endFrame,
  frameFlags,
  frameKind,
  frameRequestId,
} from '../../../../protocol/client/client-codec.ts';
import {
  CLIENT_MAGIC,
  FRAME_HEADER_BYTES,
  Kind,
  PROTOCOL_VERSION,
  Status,
} from '../../../../protocol/constants.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';

interface Waiting {
  resolve(value: unknown): void;
  reject(error: Error): void;
}

/** Asks one node for merged data, and no other, whatever becomes of it. */
export class MergedConnection {
  readonly #socket: Socket;
  readonly #waiting = new Map<number, Waiting>();
  #pending: Buffer = Buffer.alloc(0);
  #nextId = 1;

  constructor(address: string) {
    const [host, port] = address.split(':') as [string, string];
    this.#socket = connect(Number(port), host);
    this.#socket.write(encodePreamble(CLIENT_MAGIC, PROTOCOL_VERSION, PROTOCOL_VERSION));
    this.#socket.on('data', (chunk: Buffer) => {
      this.#take(chunk);
    });
    this.#socket.on('error', () => undefined);
    this.#socket.on('close', () => {
      for (const { reject } of this.#waiting.values()) reject(new Error('the connection has ended'));
      this.#waiting.clear();
    });
  }

  /** Adds to a counter `times` times, with all requests under way at once. Resolves to its value. */
  async add(counter: string, by: number, times = 1): Promise<number> {
    const body = encodeValue([MergedOp.add, counter, by]);
    const answers = Array.from({ length: times }, () => this.#ask(Kind.mergedWrite, body));
    return Math.max(...((await Promise.all(answers)) as number[]));
  }

  async count(counter: string): Promise<number> {
    return (await this.#ask(Kind.mergedRead, encodeValue([MergedOp.get, counter]))) as number;
  }

  /** Writes a key of a map `times` times. */
  async put(map: string, key: string, value: unknown, times = 1): Promise<void> {
    const body = encodeValue([MergedOp.mapPut, map, key, value]);
    await Promise.all(Array.from({ length: times }, () => this.#ask(Kind.mergedWrite, body)));
  }

  close(): void {
    this.#socket.destroy();
  }

  #ask(kind: Kind, body: Uint8Array): Promise<unknown> {
    const id = this.#nextId++;
    const out = new ByteWriter(64);
    const frame = beginFrame(out, kind, 0, id);
    out.bytes(body);
    endFrame(out, frame);
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve, reject });
      this.#socket.write(out.take());
    });
  }

  #take(chunk: Buffer): void {
    const bytes = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    let at = 0;
    while (bytes.length - at >= 4 && bytes.length - at >= readU32(bytes, at) + 4) {
      const end = at + readU32(bytes, at) + 4;
      if (frameKind(bytes, at) === Kind.response) this.#answer(bytes, at, end);
      at = end;
    }
    this.#pending = Buffer.from(bytes.subarray(at));
  }

  #answer(bytes: Uint8Array, at: number, end: number): void {
    const id = frameRequestId(bytes, at);
    const value = decodeValue(bytes, at + FRAME_HEADER_BYTES, end);
    if (frameFlags(bytes, at) === Status.ok)
      this.#waiting.get(id)?.resolve((value as [unknown, number[]])[0]);
    else this.#waiting.get(id)?.reject(new Error(JSON.stringify(value)));
    this.#waiting.delete(id);
  }
}
