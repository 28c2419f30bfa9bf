import type { Command } from 'commander';

/** A command of `cordwood` that no table of operations can describe, for instance because it runs until it is stopped. */
export interface CommandImport {
  /** Two words if it belongs to the commands of a table: `queue work`. */
  readonly words: readonly [string] | readonly [group: string, string];
  readonly onlyReads?: boolean;
  /** A command of the same group that `register` changes. The group's other commands do not load the module. */
  readonly changes?: string;
  /** `register` gets the program, or the command of the group. */
  readonly load: () => Promise<{ register(parent: Command): void }>;
}

/** These are not in the descriptors for the same reason as `PROTOCOL_IMPORTS`. */
export const COMMAND_IMPORTS: readonly CommandImport[] = [
  { words: ['watch'], onlyReads: true, load: () => import('../data/maps/command.ts') },
  { words: ['map', 'watch'], onlyReads: true, load: () => import('../data/maps/command.ts') },
  { words: ['lock'], load: () => import('../data/locks/command.ts') },
  { words: ['queue', 'work'], changes: 'set', load: () => import('../data/queues/command.ts') },
  { words: ['bullmq'], load: () => import('../extensions/bullmq/command.ts') },
];
