import { setImmediate } from 'node:timers/promises';

const MAX_SLICE_ITEMS = 10_000;
const MAX_SLICE_BYTES = 1 << 20;

/**
 * Yields the items in slices, and lets the event loop run between them. Converting a whole range at once would pause a node
 * for long enough to start an election.
 */
export async function* inSlices<Item>(items: Iterable<Item>): AsyncGenerator<Item[], void, undefined> {
  let [slice, bytes]: [Item[], number] = [[], 0];
  for (const item of items) {
    if (slice.length === MAX_SLICE_ITEMS || bytes > MAX_SLICE_BYTES) {
      yield slice;
      await setImmediate();
      [slice, bytes] = [[], 0];
    }
    slice.push(item);
    if (item instanceof Uint8Array) bytes += item.length;
  }
  if (slice.length > 0) yield slice;
}
