/** Something that JSON allows, but that would silently lift a restriction in the `--auth` file. */
export interface JsonSlip {
  /** `repeated`: a merge has left a key twice. `null`: a template has written that for a variable that is not set. */
  readonly kind: 'repeated' | 'null';
  /** The keys that lead to the value, the outermost first. */
  readonly path: readonly string[];
}

/** A text, with the colon if it is a key. */
const TEXT = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g;
/** Nothing in a file that can be used lies deeper. */
const MAX_DEPTH = 8;

/** Returns the first slip in a valid JSON text; null if it has none. */
export function findSlip(json: string): JsonSlip | null {
  // `JSON.parse` keeps only the last of two equal keys, so each key gets a number first.
  let count = 0;
  const numbered = json.replace(TEXT, (all, text: string, colon?: string) =>
    colon === undefined ? all : `"${count++}:${text.slice(1)}:`,
  );
  return slipIn(JSON.parse(numbered), [], 0);
}

function slipIn(value: unknown, path: readonly string[], depth: number): JsonSlip | null {
  if (typeof value !== 'object' || value === null || depth > MAX_DEPTH) return null;
  const isList = Array.isArray(value);
  const seen = new Set<string>();
  for (const [numbered, member] of Object.entries(value)) {
    const key = numbered.slice(numbered.indexOf(':') + 1);
    const place = isList ? path : [...path, key];
    if (seen.has(key)) return { kind: 'repeated', path: place };
    if (member === null && !isList) return { kind: 'null', path: place };
    seen.add(key);
    const slip = slipIn(member, place, depth + 1);
    if (slip !== null) return slip;
  }
  return null;
}
