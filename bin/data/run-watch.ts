import { persist } from '../../lib/client/persist.ts';
import { MapChanges, typeOf } from '../../lib/operations/map-changes.ts';
import { cellOf, jsonText } from '../../lib/operations/show-result.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { withClient } from '../cluster/with-client.ts';
import type { ClusterOptions } from '../command-line/cluster-options.ts';
import { printOn } from '../terminal/print.ts';

export function runWatch(
  map: string,
  prefix: string,
  options: ClusterOptions & { readonly after?: number },
): Promise<void> {
  return withClient(options, async (client, call) => {
    const changes = new MapChanges(client, map, prefix);
    await changes.begin(options.after, call);
    for (;;) {
      const next = await persist(systemRuntime, undefined, () => changes.next());
      const lines = next.map((change) => {
        const { revision, key, value } = change;
        const type = typeOf(change);
        if (options.json === true) return jsonText({ type, ...change });
        return [revision, type, key, ...(value === undefined ? [] : [value])].map(cellOf).join('\t');
      });
      if (!(await printOn(lines))) return;
    }
  });
}
