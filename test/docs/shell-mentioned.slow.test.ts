// Commands for the features that the guides mention without an example.
import t from '../support/tap.ts';
import { LocalCluster, runBlock } from './support/shell-blocks.ts';
import { shellCommands } from './support/shell-commands.ts';

const cluster = await LocalCluster.start(t, 1);

const SCRIPTS = {
  queues: `
    npx cordwood queue push reindex "draft 1" --unique page-7 --debounce --delay 1h
    npx cordwood queue push reindex "draft 2" --unique page-7 --debounce --delay 1h
    npx cordwood queue pause mail
    npx cordwood queue resume mail
    npx cordwood queue push mail "hello eve" --group customer-17
    npx cordwood queue groups mail
    npx cordwood queue take mail --count 100`,
  workflows: `
    npx cordwood workflow start order '{"cents":500}' --json-value --id 18   # 18
    npx cordwood workflow runs order running
    npx cordwood workflow cancel order 18                                    # cancelled
    npx cordwood workflow held order
    npx cordwood workflow resume-all order                                   # 0`,
};

for (const [name, script] of Object.entries(SCRIPTS))
  t.test(name, (t) => runBlock(t, shellCommands(script.trim().replaceAll(/^ +/gm, '')), cluster));
