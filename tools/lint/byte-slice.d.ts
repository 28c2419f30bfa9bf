// `slice` copies a Uint8Array, and shows the same memory of a Buffer, which is one: whoever means a copy gets a view
// that changes when a socket reads again. Nothing in the declared type tells the two apart, so neither is sliced.
// Node's types deprecate the method of Buffer, and this file the other. The linter refuses what is deprecated.
interface Uint8Array<TArrayBuffer extends ArrayBufferLike = ArrayBufferLike> {
  /** @deprecated A slice of a Buffer is no copy: use `copyOf` for a copy and `subarray` for a view. */
  slice(start?: number, end?: number): Uint8Array<ArrayBuffer>;
}

// A call on `string | Uint8Array` is judged by the string's method. The first overload takes what is certainly a string,
// and leaves that union to the second. With the parameters of the standard method, TypeScript would ignore both in a union.
interface String {
  slice(this: string, ...range: (number | undefined)[]): string;
  /** @deprecated This may be a Buffer, whose slice is no copy: tell text from bytes first. */
  slice(this: string | Uint8Array, ...range: (number | undefined)[]): string;
}
