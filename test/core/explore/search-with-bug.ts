import { loadChanged } from '../../sim/support/changed-sources.ts';
import { planted, type PlantedBug } from './planted-bugs.ts';
import { SCOPES } from './scopes.ts';
import type { search, SearchResult } from './search.ts';

/** Compiles the search and the core with `bug` into `outfile`, which must be a new name, and searches the bug's scope. */
export async function searchWithBug(bug: PlantedBug, outfile: string): Promise<SearchResult> {
  const code = "export { search } from './test/core/explore/search.ts';";
  const faulty = await loadChanged<{ search: typeof search }>(code, outfile, (file, source) =>
    planted(bug, file, source),
  );
  return faulty.search(SCOPES[bug.scope]!);
}
