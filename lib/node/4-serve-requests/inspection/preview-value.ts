import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import {
  arrayLength,
  headerBytes,
  mapLength,
  msgpackEnd,
  strLength,
} from '../../../bytes/msgpack-in-place.ts';
import { oneLine } from '../../../util/text.ts';

const MAX_VALUE_LENGTH = 60;
/** Sufficient for `MAX_VALUE_LENGTH` characters, and for the whole of an access token that begins within them. */
const MAX_TEXT_BYTES = 512;
const MAX_ITEMS = 6;
/** Each level scans its content once, so this also bounds the work for a large value. */
const MAX_SHOWN_DEPTH = 3;
const MAX_SCANNED_DEPTH = 128;
const BIN_HEADER_BYTES: Readonly<Record<number, number>> = { 0xc4: 2, 0xc5: 3, 0xc6: 5 };

export const REDACTED = '***';
const SECRET_WORD = 'token|passw(?:or)?d|secret|authorization|cookie|credential|(?:api|private|access).?key';
/** The keys of a `session:` map are the session IDs of a web application. */
const SECRET_NAME = new RegExp(`^session:|${SECRET_WORD}`, 'i');
/** Each pattern captures the text that precedes a secret: in JSON or a form, in a header, in a URL, in an access token. */
const SECRETS_IN_TEXT = [
  new RegExp(`((?:${SECRET_WORD})\\w*["']?\\s*[:=]).+`, 'is'),
  /(\bBearer ).+/s,
  /(:\/\/[^\s/:@]*:)[^\s/@]+(?=@)/g,
  /(cw_)[\w.-]{1,64}_[A-Za-z0-9]{32,}/g,
];

/** Whether data that is stored under this name is likely to be a credential. */
export function isSecretName(name: string | null): boolean {
  return name !== null && SECRET_NAME.test(name);
}

/** Returns up to `count` items of a msgpack array, or keys and values of a map, without decoding them. */
export function itemsOf(value: Uint8Array, count: number): Uint8Array[] {
  const items: Uint8Array[] = [];
  const wanted = Math.min(count, itemCount(value));
  for (let at = headerBytes(value[0]!); items.length < wanted;) {
    const end = msgpackEnd(value, at, value.length, MAX_SCANNED_DEPTH);
    if (end < 0) break;
    items.push(value.subarray(at, end));
    at = end;
  }
  return items;
}

/** Negative unless the value is an array or a map. */
function itemCount(value: Uint8Array): number {
  return Math.max(arrayLength(value, 0, value.length), 2 * mapLength(value, 0, value.length));
}

/** Returns the beginning of a msgpack string; null for any other value. */
export function textOf(value: Uint8Array): string | null {
  if (strLength(value, 0, value.length) < 0) return null;
  return Buffer.from(value.subarray(headerBytes(value[0]!), MAX_TEXT_BYTES)).toString();
}

/** Returns a short, printable form of a msgpack value. The bytes need not be valid msgpack. */
export function previewValue(value: Uint8Array, depth = 0): string {
  const text = textOf(value);
  if (text !== null) return previewText(text);
  const count = itemCount(value);
  if (count < 0) return previewScalar(value);
  const isMap = mapLength(value, 0, value.length) >= 0;
  const items = itemsOf(value, depth < MAX_SHOWN_DEPTH ? MAX_ITEMS * (isMap ? 2 : 1) : 0);
  let shown = '';
  let isSecret = false;
  for (const [i, item] of items.entries()) {
    if (shown.length > MAX_VALUE_LENGTH) break;
    const isMapValue = isMap && i % 2 === 1;
    if (i > 0) shown += isMapValue ? ': ' : ', ';
    shown += isSecret ? REDACTED : previewValue(item, depth + 1);
    // An array may be a name followed by a key and a value, so a secret name hides all the remaining items.
    isSecret = !isMapValue && (isSecret || isSecretName(textOf(item)));
  }
  shown = truncate(items.length < count ? `${shown}…` : shown, MAX_VALUE_LENGTH);
  return isMap ? `{${shown}}` : `[${shown}]`;
}

/** Redacts, truncates and escapes a text, and quotes it unless it is a single word. */
export function previewText(text: string): string {
  const redacted = SECRETS_IN_TEXT.reduce((rest, secret) => rest.replace(secret, `$1${REDACTED}`), text);
  const shown = truncate(redacted, MAX_VALUE_LENGTH);
  return /^(?!--)[\p{L}\p{N}_@%+=:./*…-]+$/u.test(shown) ? shown : oneLine(JSON.stringify(shown));
}

function previewScalar(value: Uint8Array): string {
  const size = `<${Math.max(0, value.length - (BIN_HEADER_BYTES[value[0]!] ?? 0))} bytes>`;
  if (value.length > MAX_TEXT_BYTES) return size;
  try {
    const decoded = decodeValue(value);
    if (decoded instanceof Date) return decoded.toISOString();
    return typeof decoded === 'object' && decoded !== null ? size : String(decoded);
  } catch {
    return size;
  }
}

/** Never splits a surrogate pair, because msgpack cannot encode half of one. */
export function truncate(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  return `${text.slice(0, maxLength - 1).replace(/[\ud800-\udbff]$/, '')}…`;
}
