import type { Command } from 'commander';
import { clusterOptions, type ClusterOptions } from '../command-line/cluster-options.ts';
import { integer } from '../command-line/numbers.ts';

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
    .argument('[prefix]', 'watch only keys that begin with this', '')
    .option(
      '--after <revision>',
      'begin with the changes after this revision, whichever node printed it',
      integer('--after', 0, Number.MAX_SAFE_INTEGER),
    );
  clusterOptions(watch).action(async (map: string, prefix: string, options: WatchOptions) =>
    (await import('./run-watch.ts')).runWatch(map, prefix, options),
  );
}
