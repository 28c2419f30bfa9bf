// The failures that `cordwood local` simulates, on real nodes.
import t from '../support/tap.ts';
import { type ControlRequest, controlSocketPath, sendControl } from '../../bin/local/control.ts';
import { parsePartition, partitionProblem } from '../../bin/local/partition.ts';
import { FIREWALL_VARIABLE, Supervisor } from '../../bin/node/supervisor.ts';
import { checkPorts } from '../../bin/commands/local.ts';
import { localLayout } from '../../lib/command-line/addresses.ts';
import type { Overview } from '../../lib/server/overview/overview.ts';
import { hasSubscribers } from 'node:diagnostics_channel';
import type { Test } from 'tap';
import { freePortRange } from '../support/free-ports.ts';
import { start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { PROGRAM, run } from './support/run-command.ts';

async function localUp(t: Test, count: number) {
  const data = testDir(t);
  const basePort = (await freePortRange(10 * count)) + 1;
  const options = ['--nodes', String(count), '--base-port', String(basePort), '--data', data];
  const up = start(process.execPath, [PROGRAM, 'local', 'up', ...options]);
  t.teardown(async () => {
    up.child.kill('SIGINT');
    await up.finished;
  });
  await until(
    () => up.stdout() + up.stderr(),
    () => up.stdout().includes('Ctrl-C stops all nodes'),
  );
  const control = async (request: ControlRequest) => (await sendControl(controlSocketPath(data), request))!;
  const reports = async () => (await control({ command: 'status' })).nodes!;
  const local = (...words: string[]) => run(['local', ...words, '--data', data]);
  return { up, control, reports, local, layout: localLayout(count, basePort) };
}

t.test('invalid groups are refused with the reason', async (t) => {
  for (const word of ['', '1,', '1,,2', 'a', '1-3', '1 2', '1.5'])
    t.throws(() => parsePartition([word, '3']), /is not a group of node IDs/, word);
  const problem = (text: string, nodes = 5) => partitionProblem(parsePartition(text.split(' ')), nodes);
  t.equal(problem('1,2 3,4,5'), null);
  t.equal(problem('5 1 4,3,2'), null);
  t.match(problem('1,2 3,4,5,6'), /^node 6 does not exist/);
  t.match(problem('0 1,2,3,4,5'), /^node 0 does not exist/);
  t.match(problem('1,2 2,3,4,5'), /^node 2 is listed more than once/);
  t.match(problem('1,2'), /^nodes 3, 4, 5 are not in any group.*partition 1,2 3,4,5$/);
  t.match(problem('1,2,3,4,5'), /at least two groups/);
  t.match(problem('1', 1), /one node cannot be partitioned/);
});

t.test('a node that local up did not start has no firewall', async (t) => {
  process.env[FIREWALL_VARIABLE] = '{"blockedPorts":[1]}';
  t.teardown(() => Reflect.deleteProperty(process.env, FIREWALL_VARIABLE));
  new Supervisor().onStop(() => {});
  t.equal(hasSubscribers('net.client.socket'), false);
});

t.test('partitions, crashes and pauses', async (t) => {
  const { up, control, reports, local, layout } = await localUp(t, 3);
  const statusOf = (id: number) =>
    until(`the status of node ${id}`, async () => (await reports())[id - 1]!.status);
  const peersOf = async (id: number) =>
    (await statusOf(id)).peers
      .filter((peer) => peer.connected && peer.id !== id)
      .map((peer) => peer.id)
      .join();
  /** Commits a push through a node, and returns an index that no isolated node can have committed. */
  const commitThrough = async (id: number): Promise<number> => {
    const url = `http://${layout[id - 1]!.clientAddress}/sPush`;
    await until('a push', async () => (await fetch(url, { method: 'POST', body: 'pile,oak' })).ok);
    const statuses = await Promise.all([1, 2, 3].map(statusOf));
    return Math.max(...statuses.map((status) => status.commitIndex));
  };
  /** Waits until the dashboard of node `id` suggests `cordwood local WORDS` for a problem with node `peer`. */
  const suggests = (id: number, peer: number, words: string) =>
    until(`node ${id} to suggest "local ${words}"`, async () => {
      const response = await fetch(`http://${layout[id - 1]!.clientAddress}/v1/overview`);
      const { findings } = (await response.json()) as Overview;
      return findings.some(
        ({ about, command }) => about === peer && command?.startsWith(`cordwood local ${words} --data `),
      );
    });

  t.match(await local('partition', '1', '2,3'), { code: 0, stdout: 'partitioned: 1 | 2,3\n' });
  t.match(await control({ command: 'partition', groups: [[1], [2]] }), {
    ok: false,
    message: /node 3 is not/,
  });
  t.match((await local('status')).stdout, /partitioned: 1 \| 2,3\. .* local heal/);
  await suggests(2, 1, 'heal');
  t.match(await control({ command: 'kill', id: 1 }), { ok: true });
  t.match((await reports())[0], { state: 'down', pid: null, note: 'killed by SIGKILL' });
  for (const command of ['kill', 'pause', 'resume'] as const)
    t.match(await control({ command, id: 1 }), { ok: false, message: /down/ }, command);
  t.match(await control({ command: 'start', id: 1 }), { ok: true });
  const first = await commitThrough(2);
  t.equal(await peersOf(1), '', 'the partition survives a restart');
  await suggests(1, 2, 'heal');
  t.ok((await statusOf(1)).commitIndex < first, 'the isolated node does not learn of the push');
  t.equal((await fetch(`http://${layout[0]!.clientAddress}/v1/status`)).status, 200, 'but it serves clients');
  const restarted = layout[0]!.clientAddress;
  const { stdout } = await run(['log', '--json', '--addr', restarted, '--timeout', '60s']);
  t.equal(stdout.match(/"state":"up"/g)?.length, 3, 'and it leads cordwood log to the other side');
  await until('its Raft page shows the other side', async () =>
    (await (await fetch(`http://${restarted}/v1/admin/log?node=2`)).text()).includes('push pile oak'),
  );

  await control({ command: 'pause', id: 3 });
  t.match((await reports())[2], { state: 'paused', status: null });
  t.match(await control({ command: 'start', id: 3 }), { ok: false, message: /use "resume"/ });
  await suggests(2, 3, 'resume 3');
  t.strictSame(await control({ command: 'partition', groups: [[1, 2], [3]] }), {
    ok: true,
    message: 'the network is partitioned: 1,2 | 3',
  });
  t.match(await control({ command: 'resume', id: 3 }), { ok: true });
  await until('the resumed node is isolated', async () => (await peersOf(3)) === '');
  const second = await commitThrough(1);
  t.ok((await statusOf(3)).commitIndex < second, 'the new partition replaces the old one');

  await control({ command: 'heal' });
  await until('node 3 catches up', async () => (await statusOf(3)).commitIndex >= second);
  t.equal((await control({ command: 'status' })).partition, undefined);

  await control({ command: 'pause', id: 3 });
  await control({ command: 'kill', id: 3 });
  await suggests(1, 3, 'start 3');
  await control({ command: 'start', id: 3 });

  const pids = (await reports()).map(({ pid }) => pid!);
  for (const id of [1, 2, 3]) await control({ command: 'pause', id });
  await control({ command: 'stop', id: 1 });
  await control({ command: 'kill', id: 2 });
  t.strictSame(
    (await reports()).map(({ state, note }) => note || state),
    ['stopped', 'killed by SIGKILL', 'paused'],
  );
  up.child.kill('SIGINT');
  t.equal((await up.finished).code, 0);
  for (const pid of pids) t.throws(() => process.kill(pid, 0), { code: 'ESRCH' });
});

t.test('a paused node does not outlive a supervisor that is killed', async (t) => {
  const { up, control, layout } = await localUp(t, 1);
  t.match(await control({ command: 'pause', id: 1 }), { ok: true });
  up.child.kill('SIGKILL');
  await t.resolves(
    until('the node releases its ports', () =>
      checkPorts(layout).then(
        () => true,
        () => false,
      ),
    ),
  );
});
