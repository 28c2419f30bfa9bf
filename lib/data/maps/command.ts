import type { Command } from 'commander';
import { retry } from '../../client/retry.ts';
import { markMore } from './client/watch-map.ts';
import { MapChanges, typeOf } from './map-changes.ts';
import { cellOf, jsonText } from '../../operations/show-result.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { withClient } from '../../command-line/with-client.ts';
import { clusterOptions, namespaceOption, type ClusterOptions } from '../../command-line/cluster-options.ts';
import { integer } from '../../command-line/numbers.ts';
import { printOn } from '../../command-line/print.ts';

interface WatchOptions extends ClusterOptions {
  readonly after?: number;
}

/** Adds `watch` to the program, or to `cordwood map`. */
export function register(parent: Command): void {
  const watch = parent
    .command('watch')
    .summary('print the changes of a map until you stop it')
    .description('Prints each change until you stop it: revision, tab, put or delete, tab, key, tab, value.')
    .argument('<map>', 'name of the map')
    .argument('[prefix]', 'watch only keys with this prefix', '')
    .option(
      '--after <revision>',
      'start with the changes after this revision, which may come from any node',
      integer('--after', 0, Number.MAX_SAFE_INTEGER),
    );
  clusterOptions(namespaceOption(watch)).action(runWatch);
}

function runWatch(map: string, prefix: string, options: WatchOptions): Promise<void> {
  return withClient(options, async (client, call) => {
    const changes = new MapChanges(client, map, prefix);
    await changes.begin(options.after, call);
    for (;;) {
      const next = await retry(systemRuntime, undefined, () => changes.next());
      const lines = markMore(next).map((change) => {
        const { revision, key, value } = change;
        const type = typeOf(change);
        if (options.json === true) return jsonText({ type, ...change });
        return [revision, type, key, ...(value === undefined ? [] : [value])].map(cellOf).join('\t');
      });
      if (!(await printOn(lines))) return;
    }
  });
}
