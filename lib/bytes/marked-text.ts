import { CordwoodError } from '../../protocol/errors.ts';

/* Decodes text by the Encoding Standard: a byte order mark names the encoding, and nothing else is taken for a sign of one. */

/** Advice for text in another encoding. */
export const TO_UTF8 = 'save it as UTF-8, or convert it, as with iconv -f WINDOWS-1252 -t UTF-8';

/** Returns the encoding that a byte order mark names. `TextDecoder` removes the mark, but does not choose by it. */
export function markedEncoding(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' | null {
  if (bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf) return 'utf-8';
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return 'utf-16le';
  return bytes[0] === 0xfe && bytes[1] === 0xff ? 'utf-16be' : null;
}

/** Decodes certificates, keys or a token. Only ASCII has a meaning in them, so a comment may be in any encoding. */
export function textOf(bytes: Uint8Array): string {
  return new TextDecoder(markedEncoding(bytes) ?? 'utf-8').decode(bytes);
}

/**
 * Decodes text in which every character counts. `what` names it in the error.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function exactTextOf(bytes: Uint8Array, what: string): string {
  const encoding = markedEncoding(bytes) ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const line = textOf(bytes).split('\ufffd', 1)[0]!.split('\n').length;
    throw new CordwoodError(
      'BAD_OPTION',
      `line ${line} of ${what} is not ${encoding.toUpperCase()}: ${TO_UTF8}`,
    );
  }
}
