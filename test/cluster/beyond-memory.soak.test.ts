import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import t from '../support/tap.ts';
import { Client } from '../../lib/index.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { TestNode } from '../support/cluster/test-node.ts';
import { freePorts } from '../support/free-ports.ts';
import { cordwood } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

const MIB = 1 << 20;
const DATA_MIB = 150;
const VALUE_BYTES = 64 << 10;
const valueOf = (n: number): Buffer => Buffer.alloc(VALUE_BYTES, `${n} `);

t.setTimeout(480_000);
t.test(
  "a node that is sized by the manual's rule holds its data without a warning, also after kill -9",
  async (t) => {
    t.setTimeout(480_000);
    const [, base, percent] = /Give each node (\d+) MiB, plus (\d+) % of its data/.exec(
      readFileSync('docs/sizing.md', 'utf8'),
    )!;
    const limitMib = Math.ceil(Number(base) + (Number(percent) * DATA_MIB) / 100);
    const cluster = await TestCluster.start(t, {
      nodes: 1,
      args: ['--max-memory-mb', `${limitMib}`, '--snapshot-log-mb', '64'],
    });
    const node = cluster.node(1);
    const client = await cluster.client({ timeoutMs: 300_000 });
    const [map, queue] = [client.map('m'), client.queue('q')];
    const count = (DATA_MIB * MIB) / VALUE_BYTES / 3;
    const inGroups = async (call: (n: number) => Promise<unknown>): Promise<void> => {
      for (let n = 0; n < count; n += 20)
        await Promise.all(Array.from({ length: 20 }, (_, i) => call(n + i)));
    };
    await inGroups((n) =>
      Promise.all([client.stack('s').push(valueOf(n)), map.put(`${n}`, valueOf(n)), queue.push(valueOf(n))]),
    );
    const codes = (await client.admin.explain()).findings.map(({ code }) => code);
    t.strictSame(
      codes.filter((code) => code.startsWith('MEMORY')),
      [],
    );
    // By number: a page file may have a file of copies beside it, and `owner` is none.
    const pages = (): number[] => [
      ...new Set(
        readdirSync(`${node.dataDir}/pages`)
          .map((name) => parseInt(name))
          .filter(Number.isInteger),
      ),
    ];
    t.ok(pages().length > 10);
    if (existsSync('/proc/self/status')) {
      const peakKib = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, 'utf8'))![1];
      t.ok(
        Number(peakKib) / 1024 < limitMib,
        `at most ${Math.round(Number(peakKib) / 1024)} of ${limitMib} MiB`,
      );
    }

    await node.kill();
    node.start();
    const holds = (value: unknown, n: number): void =>
      assert.ok(valueOf(n).equals(value as Buffer), `value ${n}`);
    await inGroups(async (n) => holds(await client.stack('s').pop(), count - 1 - n));
    await inGroups(async (n) => holds(await map.get(`${n}`), n));
    await inGroups(async (n) => {
      const job = (await queue.take({ leaseMs: 300_000 }))!;
      holds(job.value, n);
      await job.ack();
    });
    await map.clear();
    await until('the page files to go', () => pages().length <= 3);
  },
);

t.test('page files survive kill -9, reach a follower, are repaired, and can be recovered', async (t) => {
  t.setTimeout(480_000);
  const cluster = await TestCluster.start(t, { args: ['--snapshot-log-mb', '4'] });
  const leader = await cluster.leader();
  const [away, killed] = cluster.nodes.filter((node) => node !== leader) as [TestNode, TestNode];
  const map = (await cluster.client({ timeoutMs: 300_000 })).map('m');
  const count = 800;
  const put = (n: number): Promise<unknown> => map.put(`${n}`, valueOf(n));
  await away.kill();
  for (let n = 0; n < count; n += 20) {
    const puts = Promise.all(Array.from({ length: 20 }, (_, i) => put(n + i)));
    if (n === 600 || n === 720) await killed.kill().then(() => killed.start());
    await puts;
  }
  away.start();
  await cluster.converged();
  t.match(readFileSync(away.logFile, 'utf8'), /installing a snapshot/);

  await away.signal('SIGTERM');
  t.match(await cordwood(['inspect', away.dataDir]), { code: 0, stdout: /with \d+ page files/ });
  for (const name of readdirSync(`${away.dataDir}/pages`)) {
    const path = `${away.dataDir}/pages/${name}`;
    const bytes = readFileSync(path);
    // More than parity corrects.
    bytes
      .subarray(bytes.length >> 1)
      .subarray(0, 13_000)
      .fill('!');
    writeFileSync(path, bytes);
  }
  t.match(await cordwood(['inspect', away.dataDir]), {
    code: 1,
    stdout: /DAMAGED.*\d+\.pages: the record at/,
  });
  away.start();
  await until('the repair', () =>
    /damaged[^]*repaired from other nodes[^]*snapshot taken/.test(readFileSync(away.logFile, 'utf8')),
  );
  await cluster.converged();
  t.ok(away.alive);

  await Promise.all(cluster.nodes.map((node) => node.kill()));
  const [peerPort, clientPort] = (await freePorts(2)) as [number, number];
  const spec = { id: 1, clientPort, peerPort, cluster: `127.0.0.1:${peerPort}`, dir: testDir(t), args: [] };
  const heir = new TestNode(spec);
  const target = ['--cluster', spec.cluster, '--data', heir.dataDir, '--id', '1', '--yes'];
  t.match(await cordwood(['recover', away.dataDir, ...target]), { code: 0 });
  heir.start();
  t.teardown(() => heir.kill());
  await until('the new cluster', async () => (await heir.status())?.role === 'leader');
  await using client = await Client.connect({ addresses: [heir.address], timeoutMs: 300_000 });
  for (let n = 0; n < count; n++)
    assert.ok(valueOf(n).equals((await client.map('m').get(`${n}`)) as Buffer), `value ${n}`);
});
