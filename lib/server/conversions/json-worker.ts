import { type MessagePort, workerData } from 'node:worker_threads';
import { jsonToMsgpack, type ReadJson } from '../../../protocol/msgpack/json-reader.ts';
import { msgpackToJson } from '../../../protocol/msgpack/json-writer.ts';
import { discardBuffer } from '../../util/discard-buffer.ts';
import { prepareThread } from '../../util/preloads.ts';

/*
 * The program of the thread that converts large texts. `json-thread.ts` starts it, and calls the same functions itself
 * for small ones.
 */

export const THREAD_NAME = 'cordwood-json';

/** Larger texts take more than a millisecond or two. */
export const LARGE_BYTES: number = 64 << 10;

export const conversions: {
  readonly read: typeof jsonToMsgpack;
  readonly write: typeof msgpackToJson;
  readonly recode: typeof recode;
} = { read: jsonToMsgpack, write: msgpackToJson, recode };

/* Bytes travel as a `DataView`, see `PortBytes`: in a `Uint8Array`, each MB would block a node on Deno for a second. */

export interface JsonRequest {
  /** The answer repeats it. */
  readonly id: number;
  readonly name: keyof typeof conversions;
  readonly view: DataView;
  readonly rest: readonly unknown[];
}

/** `depth` is set for a `read`. */
export type JsonAnswer = { readonly id: number } & (
  | { readonly view: DataView; readonly depth?: number }
  | { readonly problem: { readonly name: string; readonly message: string } }
);

/**
 * Converts text from the encoding that `label` names to UTF-8.
 *
 * @throws TypeError if the bytes are not valid in that encoding; RangeError if Node does not know the encoding
 */
function recode(bytes: Uint8Array, label: string): Uint8Array {
  // The result is transferred, which is impossible for a buffer from Node's pool.
  return new TextEncoder().encode(new TextDecoder(label, { fatal: true }).decode(bytes));
}

function serve(port: MessagePort): void {
  prepareThread();
  port.on('message', ({ id, name, view, rest }: JsonRequest) => {
    try {
      const result = (conversions[name] as (...args: unknown[]) => ReadJson | Uint8Array)(
        new Uint8Array(view.buffer),
        ...rest,
      );
      const { bytes, ...more } = 'bytes' in result ? result : { bytes: result };
      const { buffer, byteOffset, length } = bytes;
      const answer = { id, view: new DataView(buffer, byteOffset, length), ...more };
      port.postMessage(answer, buffer.byteLength > LARGE_BYTES ? [buffer as ArrayBuffer] : []);
      // This thread would otherwise gather as much garbage as the main one before it collects any.
      if (view.buffer.byteLength > LARGE_BYTES) discardBuffer(view.buffer as ArrayBuffer);
    } catch (error) {
      const { name, message } = error as Error;
      port.postMessage({ id, problem: { name, message } });
    }
  });
}

// A server also imports this file, and may itself run in a thread of its program.
const requests = (workerData as Record<string, MessagePort | undefined> | null)?.[THREAD_NAME];
if (requests !== undefined) serve(requests);
