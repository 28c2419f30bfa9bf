import { copyOf } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { isBytes } from '../../../protocol/msgpack/encodable.ts';
import type { SnapshotChunks, SnapshotView } from '../state-machine.ts';
import { noteAbandoned } from './abandoned-work.ts';

/*
 * Inside the package, a snapshot passes through a chain of synchronous generators that reuse their buffers. This file
 * connects that chain to user code in both directions.
 *
 * While an asynchronous machine produces its next chunk, the chain yields a placeholder: an empty chunk that carries a
 * promise. Every layer passes empty chunks on unchanged, so only the final consumer has to wait.
 */

// The symbols are registered because the module of `--machine` loads a second copy of the package.
const BORROWED = Symbol.for('cordwood.borrowedChunks');
const READY = Symbol.for('cordwood.chunkReady');

type Chunks = Generator<Uint8Array, void, undefined>;

/** If `chunk` is a placeholder, returns the promise to await before requesting the next chunk. It never rejects. */
export function pendingRead(chunk: Uint8Array): Promise<void> | undefined {
  return chunk.length === 0 ? (chunk as { [READY]?: Promise<void> })[READY] : undefined;
}

/**
 * Rejects a result of `snapshot()` that is not a view. An `async snapshot()` would capture the state after later commands
 * have changed it.
 */
export function checkedView(view: SnapshotView): SnapshotView {
  if (typeof (view as Partial<SnapshotView> | null | undefined)?.chunks === 'function') return view;
  if (!(view instanceof Promise))
    throw new TypeError(
      'snapshot() must return an object with chunks() and release(), such as { chunks: () => [buffer], release() {} }',
    );
  view.then((late: SnapshotView) => late.release()).catch(() => undefined);
  throw new TypeError(
    'snapshot() must capture the state synchronously, not return a promise. Move asynchronous work to "async *chunks()"',
  );
}

/** Reads any view without copying. Each chunk is valid until the next one is requested, and may be a placeholder. */
export function borrowChunks(view: Pick<SnapshotView, 'chunks'>): Iterable<Uint8Array> {
  const chunks = Object(view.chunks()) as SnapshotChunks<boolean> & { [BORROWED]?: Chunks };
  if (chunks[BORROWED] !== undefined) return chunks[BORROWED];
  if (Symbol.iterator in chunks) return checked(chunks);
  if (Symbol.asyncIterator in chunks) return checked(withPlaceholders(chunks[Symbol.asyncIterator]()));
  // The promise of an `async chunks()` is discarded, and its rejection must not end the process.
  Promise.resolve(chunks).catch(() => undefined);
  throw new TypeError('chunks() of a snapshot must return an iterable or an async iterable of Uint8Array');
}

/**
 * Returns the result of `chunks()` for a view of this package. User code, such as a wrapper, receives copies that it may
 * keep or modify, with `for` or `for await`. `borrowChunks` bypasses the copying.
 */
export function offerChunks(borrowed: Chunks): Chunks {
  function* copies(): Chunks {
    for (const chunk of borrowed) yield pendingRead(chunk) === undefined ? copyOf(chunk) : chunk;
  }
  async function* awaitedCopies(): AsyncGenerator<Uint8Array, void, undefined> {
    for (const chunk of borrowed) {
      const pending = pendingRead(chunk);
      if (pending === undefined) yield copyOf(chunk);
      else await pending;
    }
  }
  return Object.assign(copies(), { [BORROWED]: borrowed, [Symbol.asyncIterator]: awaitedCopies });
}

/** A chunk of another type would be skipped or truncated, and the incomplete snapshot would then replace the log. */
function* checked(chunks: Iterable<unknown>): Chunks {
  for (const chunk of chunks) {
    if (!isBytes(chunk)) {
      const type = Object.prototype.toString.call(chunk).slice('[object '.length, -1);
      const hint = typeof chunk === 'number' ? ' (return a single buffer as [buffer])' : '';
      throw new TypeError(`each chunk of a snapshot must be a Uint8Array or a Buffer, not ${type}${hint}`);
    }
    yield chunk;
  }
}

function* withPlaceholders(source: AsyncIterator<Uint8Array>): Chunks {
  let isFinished = false;
  let ready: Promise<void> | undefined;
  try {
    for (;;) {
      let outcome = null as PromiseSettledResult<IteratorResult<Uint8Array>> | null;
      ready = Promise.allSettled([source.next()]).then(([settled]) => void (outcome = settled));
      yield Object.assign(new Uint8Array(0), { [READY]: ready });
      if (outcome === null)
        throw new CordwoodError(
          'MACHINE_FAILED',
          'this snapshot has asynchronous chunks: a wrapper must read them with "for await"',
        );
      isFinished = outcome.status === 'rejected' || outcome.value.done === true;
      if (outcome.status === 'rejected') throw outcome.reason;
      if (outcome.value.done === true) return;
      yield outcome.value.value;
    }
  } finally {
    // The snapshot has been abandoned, so an error in the source's cleanup has no recipient.
    if (!isFinished) noteAbandoned(Promise.allSettled([ready, source.return?.()]));
  }
}
