/** A text, with the colon if it is a key, or a bracket. */
const TOKEN = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g;

/**
 * Returns the path to a key that an object in a valid JSON text has twice; null if there is none. `JSON.parse` keeps the last
 * one without a word.
 */
export function repeatedKey(json: string): string[] | null {
  const open: { readonly keys: Set<string>; last: string }[] = [];
  for (const [token, text, colon] of json.matchAll(TOKEN)) {
    if (token === '{') open.push({ keys: new Set(), last: '' });
    else if (token === '}') open.pop();
    else if (colon !== undefined) {
      const object = open.at(-1)!;
      object.last = JSON.parse(text!) as string;
      if (object.keys.has(object.last)) return open.map(({ last }) => last);
      object.keys.add(object.last);
    }
  }
  return null;
}
