// Stacks in what a real node sends: /metrics, StatsD, the overview and the audit log.
import { spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import t from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { startServer } from '../../../../lib/server.ts';
import type { Overview } from '../../../../lib/server/overview/overview.ts';
import { withoutPromtool as skip } from '../../../deploy/support/promtool.ts';
import { ask } from '../../../server/support/http.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { stackTroubles, WORKER_ID } from '../support/monitored.ts';

const QUIET = { onError: (): void => undefined };
const fail = (): never => {
  throw new Error('cannot split it');
};

async function seriesAt(port: number): Promise<string[]> {
  return (await ask(port, '/metrics')).text.split('\n').filter((line) => line.startsWith('cordwood_stack'));
}

t.test('names stay text', async (t) => {
  const name = 'a"} 1\nup{b="\\n|c:9|g,é cordwood member replace 2';
  const node = await startOneNode(t);
  const daemon = createSocket('udp4').bind(0, '127.0.0.1');
  t.teardown(() => void daemon.close());
  await once(daemon, 'listening');
  const lines = new Set<string>();
  daemon.on('message', (datagram) =>
    String(datagram)
      .split('\n')
      .forEach((line) => lines.add(line)),
  );
  await using client = Client.local(node);
  await client.stack(name).pushMany([1, 2]);
  for (const stack of [name, 'other']) await client.stack(`${stack}/taken/${WORKER_ID}/1`).push(1);
  const statsd = { address: `127.0.0.1:${daemon.address().port}`, intervalMs: 100 };
  await using server = await startServer({ node, listen: { port: 0 }, statsd });

  const labels = String.raw`namespace="default",stack="a\"} 1\nup{b=\"\\n|c:9|g,é cordwood member replace 2"`;
  const series = await seriesAt(server.port);
  t.strictSame(
    series.filter((line) => !line.includes('"other"')),
    [
      `cordwood_stack_values{${labels},state="waiting"} 2`,
      `cordwood_stack_values{${labels},state="taken"} 1`,
      `cordwood_stack_values{${labels},state="failed"} 0`,
      `cordwood_stack_workers{${labels}} 0`,
      'cordwood_stacks_omitted{namespace="default"} 0',
    ],
  );
  await t.test('Prometheus accepts them', { skip }, async (t) => {
    const input = `${(await ask(server.port, '/metrics')).text.match(/^(# \w+ )?cordwood_stack.*/gm)!.join('\n')}\n`;
    t.has(spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' }), {
      status: 0,
      stderr: '',
    });
  });

  const wanted =
    /^cordwood.stack_values.default.a_1_up_b_n_c_9_g_cordwood_member_replace_2-\w{12}.waiting:2\|g$/;
  await until('StatsD has the stack', () => [...lines].some((line) => wanted.test(line)));
  t.strictSame(
    [...lines].filter((line) => !/^cordwood\.[\w.-]+:-?[\d.]+\|[cg]$/.test(line)),
    [],
  );

  const { findings } = JSON.parse((await ask(server.port, '/v1/overview')).text) as Overview;
  const stranded = findings.filter(({ code }) => code === 'STACK_NO_WORKER');
  t.strictSame(
    stranded.map(({ message, steps, command }) => [message.split(' has ')[0], steps.length, command]),
    [name, 'other'].map((stack) => [`the stack ${JSON.stringify(stack)}`, 2, undefined]),
  );
});

for (const thread of [false, true])
  t.test(`namespaces keep their stacks and workers apart, with thread: ${thread}`, async (t) => {
    const cluster = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);
    await using node = await RaftNode.start({ id: 1, cluster, dataDir: testDir(t), thread });
    await node.ready();
    await using server = await startServer({ node, listen: { port: 0 } });
    await using client = Client.local(node);
    await using shop = Client.local(node, { namespace: 'shop' });
    await client.stack('logs').pushMany([1, 2]);
    await client.stack('logs/failed').pushMany([1, 2, 3]);
    await shop.stack('logs').push('rotten');
    void shop.stack('logs').work(fail, QUIET);
    await until('the value has failed', () => stackTroubles(node).length > 1);
    t.strictSame(stackTroubles(node).sort(), [
      'STACK_FAILED_VALUES default logs 3',
      'STACK_FAILED_VALUES shop logs 1',
    ]);
    t.match(
      node
        .explain()
        .findings.map(({ message }) => message)
        .join(),
      'the stack "logs" in the namespace shop has 1 failed value',
    );
    const all = [
      'cordwood_stack_values{namespace="default",stack="logs",state="waiting"} 2',
      'cordwood_stack_values{namespace="default",stack="logs",state="taken"} 0',
      'cordwood_stack_values{namespace="default",stack="logs",state="failed"} 3',
      'cordwood_stack_values{namespace="shop",stack="logs",state="waiting"} 0',
      'cordwood_stack_values{namespace="shop",stack="logs",state="taken"} 0',
      'cordwood_stack_values{namespace="shop",stack="logs",state="failed"} 1',
      'cordwood_stack_workers{namespace="default",stack="logs"} 0',
      'cordwood_stack_workers{namespace="shop",stack="logs"} 1',
      'cordwood_stacks_omitted{namespace="default"} 0',
      'cordwood_stacks_omitted{namespace="shop"} 0',
    ];
    t.strictSame(await seriesAt(server.port), all);
    t.notMatch((await ask(server.port, '/metrics')).text, /^cordwood_(queue|work)_/m);
    await shop.close();
    await ask(server.port, '/v1/namespaces/shop', { method: 'DELETE' });
    t.strictSame(
      await seriesAt(server.port),
      all.filter((line) => !line.includes('shop')),
    );
  });

t.test("the audit log counts a worker's stacks under one name", async (t) => {
  const node = await startOneNode(t);
  const file = `${testDir(t)}/audit.log`;
  const server = await startServer({ node, listen: { port: 0 }, audit: { file, writes: true } });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [server.address] });
  const [logs, stopping] = [client.stack<number>('logs'), new AbortController()];
  await logs.pushMany(Array.from({ length: 100 }, (_, i) => i));
  await logs.work((i) => (i === 50 ? fail() : i === 0 && stopping.abort()), {
    ...QUIET,
    signal: stopping.signal,
  });
  await client.stack('logs/taken/host/1').push(1);
  await client.map(`logs/taken/${WORKER_ID}/1`).put('key', 1);
  await client.close();
  await server.close();

  const counts = new Map<string, number>();
  for (const line of readFileSync(file, 'utf8').trim().split('\n')) {
    const { action, target, count } = JSON.parse(line) as { action: string; target?: unknown; count: number };
    const key = `${action} ${String(target)}`;
    if (key.includes('/taken/')) counts.set(key, (counts.get(key) ?? 0) + count);
  }
  t.strictSame([...counts.keys()].sort(), [
    `map.put logs/taken/${WORKER_ID}/1`,
    'move logs/taken/',
    'push logs/taken/host/1',
    'trim logs/taken/',
  ]);
  t.equal(counts.get('trim logs/taken/'), 100, '99 values, and the trial at the start');
});
