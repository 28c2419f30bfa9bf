/**
 * Gives a machine its bytes as a plain `Uint8Array`, as declared. A Buffer is a `Uint8Array` too, but its `slice` does
 * not copy: a machine that kept a slice would see its state change whenever the memory is reused.
 */
export class PlainBytes {
  #bytes: Uint8Array | null = null;
  #plain: Uint8Array = new Uint8Array(0);

  /**
   * Returns an array over the same memory with the same offsets. Creates a new one only if the buffer is not the last
   * one.
   */
  of(bytes: Uint8Array): Uint8Array {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#plain = Buffer.isBuffer(bytes)
        ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
        : bytes;
    }
    return this.#plain;
  }
}
