import type { Command } from 'commander';
import { Maps } from '../../protocol/machines/maps.ts';
import { Queues } from '../../protocol/machines/queues.ts';
import { OPERATIONS } from '../../protocol/machines/tables.ts';

/** A module that adds a subcommand. Modules that only the subcommand needs are imported when it runs. */
export interface CommandModule {
  register(program: Command): void;
}

type Load = () => Promise<CommandModule>;

/** The subcommands of a table that are written by hand, because they run until they are stopped. */
const BY_HAND = new Map<unknown, Load>([
  [Maps.put.table, () => import('./watch.ts')],
  [Queues.push.table, () => import('./work.ts')],
]);

/** The commands for all kinds of data, by their first word. */
export const DATA_COMMANDS: Readonly<Record<string, Load>> = Object.fromEntries(
  OPERATIONS.flatMap(({ command, table }): [string, Load][] => {
    if (command === undefined) return [];
    const word = command.split(' ')[0]!;
    const load: Load = async () => {
      const [{ registerWord }, more] = await Promise.all([
        import('./operation-commands.ts'),
        BY_HAND.get(table)?.(),
      ]);
      return {
        register: (program) => {
          const group = registerWord(program, word, table);
          more?.register(group);
        },
      };
    };
    return [[word, load]];
  }),
);
