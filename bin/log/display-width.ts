import { eastAsianWidth } from 'get-east-asian-width';

const ASCII = /^[ -~]*$/;
const WIDE_EMOJI = /\p{Emoji_Presentation}|\p{Emoji}\ufe0f/u;
/** Combining marks, format characters, and the vowels and final consonants of a decomposed Hangul syllable. */
const ZERO_WIDTH = /[\p{Mn}\p{Me}\p{Cf}\u1160-\u11ff]/gu;
const ELLIPSIS = '…';

let segmenter: Intl.Segmenter | undefined;

/** Shortens a line without control characters to at most `columns` terminal columns. Never splits a character. */
export function clipToWidth(line: string, columns: number): string {
  if (columns === Infinity || (line.length <= columns && ASCII.test(line))) return line;
  let width = 0;
  /** The length of the longest prefix that leaves room for the ellipsis. */
  let kept = 0;
  for (const { segment, index } of (segmenter ??= new Intl.Segmenter()).segment(line)) {
    width += widthOf(segment);
    if (width > columns) return `${line.slice(0, kept)}${ELLIPSIS}`;
    if (width < columns) kept = index + segment.length;
  }
  return line;
}

function widthOf(grapheme: string): number {
  if (WIDE_EMOJI.test(grapheme)) return 2;
  let width = 0;
  for (const character of grapheme.replace(ZERO_WIDTH, ''))
    width += eastAsianWidth(character.codePointAt(0)!);
  return width;
}
