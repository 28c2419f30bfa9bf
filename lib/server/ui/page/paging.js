/** Every route that lists something allows this limit. */
const MAX_PAGE = 100;

/**
 * Reads the beginning of a list. A view that has shown several pages reloads all of them, so that its list keeps its length.
 *
 * @param {number} wanted the number of items
 * @param {string} field the name of the list in a response
 * @param {(query: Record<string, string>) => Promise<any>} read gets `limit`, and `after` for each page but the first
 * @returns {Promise<{ items: any[], hasMore: boolean }>}
 */
export async function readFirst(wanted, field, read) {
  const items = [];
  let next = null;
  do {
    const limit = String(Math.min(MAX_PAGE, wanted - items.length));
    const page = await read({ limit, ...(next !== null && { after: String(next) }) });
    items.push(...page[field]);
    next = page.next;
  } while (next !== null && items.length < wanted);
  return { items, hasMore: next !== null };
}
