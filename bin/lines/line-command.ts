export function withoutIndent(bytes: Buffer): Buffer {
  const start = bytes.findIndex((byte) => byte !== 0x20 && byte !== 0x09);
  return bytes.subarray(start === -1 ? bytes.length : start);
}
