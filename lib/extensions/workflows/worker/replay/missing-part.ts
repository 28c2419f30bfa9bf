import type { Page } from '../../client/run-store.ts';
import { hasMarks, type Head, parsePlace, type RunKeys } from '../../layout.ts';

/** Names something that the range of a run lacks; undefined if it is whole. It may have been read without values. */
export function missingPart(keys: RunKeys, head: Head, range: Page): string | undefined {
  const present = new Set(range.entries.map(({ key }) => key));
  if (head.hasInput === true && !present.has(keys.input)) return 'its input';
  if (!hasMarks(head)) return undefined;
  for (const { key, value, revision } of range.entries) {
    // A later page may show a message whose mark had not come when the first was read.
    if (revision > range.revision) continue;
    const isMark = key.startsWith(keys.marks);
    // A mark with another nonce means that the run was started again, and would inherit what is left of the
    // first run.
    if (isMark && value !== undefined && value !== head.nonce) return 'its first record';
    const part = isMark ? keys.range + key.slice(keys.marks.length) : key;
    // A missing mark counts too: its neighbours may be gone together with their records.
    if (present.has(isMark ? part : keys.markOf(key))) continue;
    if (part.startsWith(keys.inbox)) return 'an event or the outcome of a child run';
    if (!part.startsWith(keys.steps)) continue;
    const { round, name } = parsePlace(part.slice(keys.steps.length));
    if (round >= (head.round ?? 0)) return `a part of its journal, at the step ${JSON.stringify(name)}`;
  }
  return undefined;
}
