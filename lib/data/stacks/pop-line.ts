import { listBytes, listLength, splitList } from '../../operations/encoded-list.ts';

/** One pop stops at 1 MiB, so a count may take several. A reply is put together in memory, so it ends here. */
const MAX_POPPED_BYTES = 16 << 20;
/** The reply with that many bytes of one-byte values would exceed `maxOutputBytes`, and the values would be lost. */
const MAX_POPPED_VALUES = 8 << 20;

/** Pops up to `count` values in one step. Resolves to their encoded list, or to null if there is no stack. */
export type Pop = (count: number) => Promise<Uint8Array | null>;

/**
 * The `LPOP` commands with a count that follow each other on one connection, for one stack. Each sends its pop at once, so
 * that they share a commit. If a pop stops at its size limit, the next pop has removed the values that the first command is
 * still owed. So the commands take their values in order from the pieces of all.
 *
 * No value is left over: a piece is no longer than its own command's count, and that command takes from no later piece first.
 */
export class PopLine {
  /** The pops that have been sent, and whose values no command has taken yet. */
  readonly #pieces: ReturnType<Pop>[] = [];
  #last: Promise<unknown> = Promise.resolve();

  /** Resolves to the encoded lists of a command's values. */
  take(count: number, pop: Pop): Promise<Uint8Array[]> {
    const piece = pop(count);
    // Its error is handled when the piece is taken.
    piece.catch(ignore);
    this.#pieces.push(piece);
    const lists = this.#last.then(() => this.#collect(count, pop));
    this.#last = lists.catch(ignore);
    return lists;
  }

  async #collect(count: number, pop: Pop): Promise<Uint8Array[]> {
    const lists: Uint8Array[] = [];
    let [popped, bytes] = [0, 0];
    while (popped < count && bytes <= MAX_POPPED_BYTES && popped <= MAX_POPPED_VALUES) {
      const piece = this.#pieces.shift() ?? pop(count - popped);
      // What has been popped exists nowhere else, so it is returned whatever becomes of the rest.
      let list = await (popped === 0 ? piece : piece.catch(() => null));
      if (list === null || listLength(list) === 0) break;
      if (listLength(list) > count - popped) {
        const [own, rest] = splitList(list, count - popped);
        this.#pieces.unshift(Promise.resolve(rest));
        list = own;
      }
      lists.push(list);
      popped += listLength(list);
      bytes += listBytes(list);
    }
    return lists;
  }
}

const ignore = (): void => undefined;
