// `slice` copies a Uint8Array, and shows the same memory of a Buffer, which is one: whoever means a copy gets a view
// that changes when a socket reads again. Nothing in the declared type tells the two apart, so neither is sliced.
// Node's types deprecate the method of Buffer, and this file the other. The linter refuses what is deprecated.
interface Uint8Array<TArrayBuffer extends ArrayBufferLike = ArrayBufferLike> {
  /** @deprecated A slice of a Buffer is no copy: use `copyOf` for a copy and `subarray` for a view. */
  slice(start?: number, end?: number): Uint8Array<ArrayBuffer>;
}
