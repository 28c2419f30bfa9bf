import { type Command, Help } from 'commander';

const DATA = 'Use other data types';

/** The tasks in the order of the help, with their commands. A command that is not named here comes from a data type. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Run nodes': ['start', 'local', 'dapr'],
  'Use stacks': [
    'create',
    'exists',
    'push',
    'pop',
    'top',
    'range',
    'size',
    'list',
    'move',
    'trim',
    'clear',
    'rename',
    'drop',
  ],
  [DATA]: [],
  'Use a custom state machine': ['send', 'ask'],
  'Explore and monitor': ['nc', 'bench', 'status', 'log', 'members', 'explain', 'help'],
  'Maintain the cluster': ['member', 'transfer', 'activate', 'vacuum'],
  'Secure the cluster': ['token', 'cert', 'reload'],
  'Move data in and out': ['export', 'import'],
  'Back up and recover': ['backup', 'undo', 'restore', 'resume', 'inspect', 'recover', 'discard', 'settle'],
};

/**
 * Formats the help, with the top-level commands grouped by task. Commander's own groups would replace the heading `Commands:`, by
 * which scripts find the list.
 */
export function formatGroupedHelp(command: Command, helper: Help): string {
  const text = Help.prototype.formatHelp.call(helper, command, helper);
  if (command.parent !== null) return text;
  const [head, list = ''] = text.split('\nCommands:\n');
  const items = list.split(/^(?= {2}\S)/m);
  const taskOf = (item: string): string =>
    Object.keys(GROUPS).find((task) => GROUPS[task]!.includes(item.trim().split(' ', 1)[0]!)) ?? DATA;
  const groups = Object.keys(GROUPS).flatMap((task) => {
    const own = items.filter((item) => taskOf(item) === task);
    return own.length === 0 ? [] : ` ${task}\n${own.join('')}`;
  });
  return `${head}\nCommands:\n${groups.join('\n')}`;
}
