import type { Command } from 'commander';
import { Maps } from '../../protocol/machines/maps.ts';
import { Queues } from '../../protocol/machines/queues.ts';
import { TABLES } from '../../protocol/machines/tables.ts';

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
  TABLES.flatMap((table): [string, Load][] => {
    const load = (): Promise<typeof import('./operation-commands.ts')> => import('./operation-commands.ts');
    if (table.group === undefined)
      return Object.values(table.operations).flatMap(({ command }) => {
        const [word] = command?.split(' ') ?? [];
        if (word === undefined) return [];
        return [
          [
            word,
            () => load().then(({ registerWord }) => ({ register: (program) => registerWord(program, word) })),
          ],
        ];
      });
    const loadGroup: Load = async () => {
      const [{ registerGroup }, more] = await Promise.all([load(), BY_HAND.get(table)?.()]);
      return {
        register: (program) => {
          const group = registerGroup(program, table);
          more?.register(group);
        },
      };
    };
    return [[table.group.word, loadGroup]];
  }),
);
