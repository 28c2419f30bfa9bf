const MAX_MARKS = 128;

/**
 * Records how deep the pops of a stack have reached since this node issued each cursor. A trim removes bytes that the checksum
 * of a cursor covers, and then only this shows that the remaining values are unchanged. It is not part of the state.
 */
export class PopMarks {
  /** Ascending by log index. `lowest` is the lowest end of the stack that a pop has left before the next mark. */
  readonly #marks: { readonly index: number; lowest: number }[] = [];

  /** Called when a cursor is issued. Cursors share a mark if there is no pop between them. */
  add(index: number): void {
    if (this.#marks.at(-1)?.lowest === Infinity) return;
    if (this.#marks.push({ index, lowest: Infinity }) > MAX_MARKS) this.#marks.shift();
  }

  poppedTo(position: number): void {
    const mark = this.#marks.at(-1)!;
    if (position < mark.lowest) mark.lowest = position;
  }

  /** Returns a position below which nothing has been popped after the entry `index`; 0 if the marks begin later. */
  lowestSince(index: number): number {
    const first = this.#marks.findLastIndex((mark) => mark.index <= index);
    return first < 0 ? 0 : Math.min(...this.#marks.slice(first).map(({ lowest }) => lowest));
  }
}
