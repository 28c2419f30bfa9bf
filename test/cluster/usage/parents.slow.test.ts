import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import cluster from 'node:cluster';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import { http } from '../../support/cluster/http-stacks.ts';
import { freePorts } from '../../support/free-ports.ts';
import { PROGRAM } from '../../support/run-program.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { testDir } from '../../support/test-dir.ts';

interface Started {
  readonly child: ChildProcess;
  readonly serves: () => Promise<boolean>;
  readonly log: () => string;
  /** Asks it to stop and resolves to how it ended. */
  readonly stop: () => Promise<unknown>;
}

/** Runs a node of its own under a parent that has a channel to it, until it serves. */
async function startChild(t: Test, run: (args: string[]) => ChildProcess, data: string): Promise<Started> {
  const [port, peer] = await freePorts(2);
  const args = ['--id', '1', '--cluster', `127.0.0.1:${peer}`, '--port', String(port), '--data', data];
  const child = run(args);
  let log = '';
  child.stderr!.setEncoding('utf8').on('data', (text: string) => (log += text));
  const exited = once(child, 'exit');
  t.teardown(() => child.kill('SIGKILL'));
  const serves = async (): Promise<boolean> =>
    (await http(`http://127.0.0.1:${port}/sPush`, 'a,1', { timeoutMs: PATIENCE_MS })).status === 200;
  await until('the node to serve', serves);
  const stop = async (): Promise<unknown> => {
    child.kill('SIGTERM');
    return exited;
  };
  return { child, serves, log: () => log, stop };
}

const forked = (args: string[]): ChildProcess => fork(PROGRAM, args, { silent: true, detached: true });

t.test('a parent with a channel is not a supervisor', async (t) => {
  const { child, serves, stop } = await startChild(t, forked, path.join(testDir(t), '1'));
  child.on('message', (message) => t.fail(`the node said ${JSON.stringify(message)}`));
  for (const message of ['shutdown', { type: 'stop', transfer: false }, { type: 'status', seq: 1 }])
    child.send(message);
  t.ok(await serves(), 'it takes no orders');
  child.disconnect();
  t.ok(await serves(), 'it continues without that parent');
  t.strictSame(await stop(), [0, null]);
});

t.test('a worker of node:cluster ends as any other process does', async (t) => {
  const asWorker = (args: string[]): ChildProcess => {
    cluster.setupPrimary({ exec: PROGRAM, args, silent: true });
    return cluster.fork().process;
  };
  const { stop } = await startChild(t, asWorker, path.join(testDir(t), '1'));
  t.strictSame(await stop(), [0, null]);
});

t.test('SIGHUP does not stop such a node while it loads', async (t) => {
  const directory = testDir(t);
  const preload = path.join(directory, 'hang-up.cjs');
  // The command reads its variables before it loads the node.
  writeFileSync(
    preload,
    `process.env = new Proxy(process.env, { get(env, name) {
      if (name === 'CORDWOOD_HOST') { console.error('hanging up'); process.kill(process.pid, 'SIGHUP'); }
      return env[name];
    } });`,
  );
  const run = (args: string[]): ChildProcess =>
    fork(PROGRAM, args, { silent: true, detached: true, execArgv: ['--require', preload] });
  const { log, stop } = await startChild(t, run, path.join(directory, '1'));
  t.match(log(), 'hanging up');
  t.strictSame(await stop(), [0, null]);
});

t.test('SIGHUP does not stop a node that has no terminal', async (t) => {
  const { child, serves, log, stop } = await startChild(t, forked, path.join(testDir(t), '1'));
  child.kill('SIGHUP');
  await until('it to be noted', () => log().includes('SIGHUP'));
  t.ok(await serves());
  t.strictSame(await stop(), [0, null]);
});
