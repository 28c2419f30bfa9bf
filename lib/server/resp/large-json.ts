import { setImmediate } from 'node:timers/promises';
import { Limits } from '../../../protocol/constants.ts';
import type { Word } from '../../operations/line-words.ts';
import { withJsonConverter } from '../../operations/operation-request.ts';
import { readJson } from '../conversions/json-thread.ts';
import { LARGE_BYTES } from '../conversions/json-worker.ts';

/** Stands for every JSON text while the other words are checked. An empty array suits every type of field. */
const PLACEHOLDER = Uint8Array.of(0x90);
/** An allowance for the fixed cost of a conversion. */
const BYTES_PER_TEXT = 64;

interface JsonText {
  readonly text: Uint8Array;
  readonly maxDepth: number;
}

export function hasLargeWords(words: readonly Word[]): boolean {
  let bytes = 0;
  for (const word of words) bytes += word.length;
  return bytes > LARGE_BYTES;
}

/**
 * Converting megabytes of JSON would block the node for several heartbeats, so such a command is parsed twice. The `draft`
 * lacks the JSON. `complete` converts it, in slices or in another thread, and parses the words again; it is null if the
 * words have no JSON. Further calls of `complete` return the first outcome, because a read may run again.
 */
export function parseLarge<Parsed>(
  words: readonly Word[],
  parse: (words: readonly Word[]) => Parsed,
): { draft: Parsed; complete: (() => Promise<Parsed>) | null } {
  const texts: JsonText[] = [];
  const copied = new Map<Uint8Array, Buffer>();
  const collect = (text: Uint8Array, maxDepth: number = Limits.maxValueDepth): Uint8Array => {
    copied.set(text, Buffer.from(text));
    texts.push({ text: copied.get(text)!, maxDepth });
    return PLACEHOLDER;
  };
  const draft = withJsonConverter(collect, () => parse(words));
  if (texts.length === 0) return { draft, complete: null };
  // The words are views on the connection's input.
  const copies = words.map((word) =>
    typeof word === 'string' ? word : (copied.get(word) ?? Buffer.from(word)),
  );
  copied.clear();
  const convert = async (): Promise<Parsed> => {
    const outcomes = (await convertAll(texts.splice(0))).values();
    const next = (): Uint8Array => {
      const outcome = outcomes.next().value!;
      if (outcome instanceof Uint8Array) return outcome;
      throw outcome;
    };
    return withJsonConverter(next, () => parse(copies.splice(0)));
  };
  let completed: Promise<Parsed> | undefined;
  return { draft, complete: () => (completed ??= convert()) };
}

/** Stops at the first error, which becomes the last outcome. */
async function convertAll(texts: readonly JsonText[]): Promise<(Uint8Array | Error)[]> {
  const outcomes: (Uint8Array | Error)[] = [];
  let sliceBytes = 0;
  try {
    for (const { text, maxDepth } of texts) {
      outcomes.push((await readJson(text, maxDepth)).bytes);
      sliceBytes += text.length + BYTES_PER_TEXT;
      if (sliceBytes < LARGE_BYTES) continue;
      sliceBytes = 0;
      await setImmediate();
    }
  } catch (error) {
    outcomes.push(error as Error);
  }
  return outcomes;
}
