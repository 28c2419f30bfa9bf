// npm passes SIGTERM on only to the shell in which it runs a command, and some shells keep it for themselves.
import { existsSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { isShellOfNpm } from '../../lib/command-line/stop-signals.ts';
import { Client } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { freePortRange } from '../support/free-ports.ts';
import { start } from '../support/run-program.ts';
import { until } from '../support/until.ts';
import { startOneNode } from '../support/cluster/one-node.ts';
import { PROGRAM } from './support/run-command.ts';
import { testDir } from '../support/test-dir.ts';

t.test('commands that npx runs end with it', { skip: !existsSync('/proc/self/cmdline') }, async (t) => {
  const node = await startOneNode(t);
  const server = await startServer({ node, listen: { port: 0 } });
  const client = Client.local(node);
  t.teardown(async () => {
    await client.close();
    await server.close();
  });
  await client.map('m').put('k', 'begun');
  await client.queue('q').push('begun');
  const data = path.join(testDir(t), 'data');
  const port = (await freePortRange(2)) + 1;
  for (const [args, begun] of [
    [`local up --nodes 1 --base-port ${port} --data ${data}`, /Ctrl-C stops/],
    ['watch m --after 0', /begun/],
    [`queue work q -- sh -c 'cat; echo'`, /begun/],
    [`lock l -- sh -c 'echo begun; exec sleep 600'`, /begun/],
  ] as const) {
    const script = `'${process.execPath}' '${PROGRAM}'`;
    // If the tests run under nohup, `_` says so, and the command would rightly outlive its shell.
    const env = { ...process.env, _: 'npx', CORDWOOD_ADDR: server.address, npm_lifecycle_script: script };
    // A shell that has more to do does not turn into the command.
    const shell = start('/bin/sh', ['-c', `${script} ${args}; exit`], { env });
    await until(`${args} to begin`, () => begun.test(shell.stdout()));
    shell.child.kill('SIGTERM');
    // The command holds the output, too.
    await shell.finished;
    t.pass(args);
  }
});

t.test('other parents may end before their children', async (t) => {
  const script = 'cordwood local up';
  const cases: [args: string[], isShell: boolean][] = [
    [['sh', '-c', script, ''], true],
    [['sh', '-c', `${script} --nodes 3 2>&1 && echo ended`, ''], true],
    [['sh', '-c', `${script} &`, ''], false],
    [['sh', '-c', `${script} >log& echo begun`, ''], false],
    [['bash', '-c', 'cordwood queue work q ./mail', ''], false],
    [['bash', './begin.sh', ''], false],
    [['-bash', ''], false],
    [[], false],
  ];
  for (const [args, isShell] of cases) t.equal(isShellOfNpm(script, args), isShell, args.join(' '));
  t.equal(isShellOfNpm(undefined, ['sh', '-c', script, '']), false, 'without npm');
});
