// Against real S3 servers. Each request goes to the endpoint in its URL, on the loopback.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import t, { type Test } from '../support/tap.ts';
import { Claims } from '../../lib/backup/claims.ts';
import { Repository } from '../../lib/backup/repository.ts';
import { openStore } from '../../lib/backup/stores/open-store.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { freePorts } from '../support/free-ports.ts';
import { cordwood, PROGRAM, type Running, start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { PATIENCE_MS, until } from '../support/until.ts';
import { CREDENTIALS, startRclone, startSeaweed, toolPath, VARIABLES } from './support/s3-servers.ts';
import { checkStore } from './support/store-contract.ts';

const without = (tool: string): { skip: string | false } => ({
  skip: toolPath(tool) === null && `${tool} is not installed`,
});
const open = (
  url: string,
  secretAccessKey: string = CREDENTIALS.secretAccessKey,
): ReturnType<typeof openStore> => openStore(url, () => ({ ...CREDENTIALS, secretAccessKey }), {});
const claimsAt = (url: string): Claims => new Claims(new Repository({ ...open(url), keys: [] }));

/** Passes requests on, but fails every third: in turn before the server has it, and after. Resolves to its endpoint. */
async function unreliable(t: Test, endpoint: string): Promise<string> {
  let count = 0;
  const proxy = createServer((incoming, response) => {
    const number = ++count;
    if (number % 6 === 0) return void incoming.resume().on('end', () => response.writeHead(503).end());
    const { method, headers } = incoming;
    const passed = request(endpoint + incoming.url!, { method, headers }, (answer) => {
      if (number % 3 === 0) answer.resume().on('end', () => response.destroy());
      else answer.pipe(response.writeHead(answer.statusCode!, answer.headers));
    });
    incoming.pipe(passed.on('error', () => response.destroy()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  t.teardown(() => proxy.close().closeAllConnections());
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

await t.test('rclone', without('rclone'), async (t) => {
  const endpoint = await startRclone(t, `${testDir(t)}/s3`);
  await checkStore(t, open(`s3://backups/a?endpoint=${endpoint}`));
  await t.rejects(claimsAt(`s3://backups/b?endpoint=${endpoint}`).take(null, 'me'), { code: 'UNSUPPORTED' });
});

await t.test('SeaweedFS', without('weed'), async (t) => {
  const dir = testDir(t);
  const endpoint = await startSeaweed(t, `${dir}/s3`);
  await checkStore(t, open(`s3://backups/with space+(é)?endpoint=${endpoint}`));
  const { signal } = new AbortController();
  await t.rejects(open(`s3://backups?endpoint=${endpoint}`, 'wrong').store.list('', '', signal), /403/);
  const claims = claimsAt(`s3://backups/claimed?endpoint=${endpoint}`);
  const taken = await Promise.all(['a', 'b', 'c', 'd'].map((holder) => claims.take(null, holder)));
  t.strictSame(taken.filter(Boolean), [await claims.latest()], 'one of several claims wins');

  await t.test('the shop loses two leaders and its orders, and gets every order back', async (t) => {
    const url = `s3://backups/shop?endpoint=${await unreliable(t, endpoint)}`;
    const ports = await freePorts(7);
    const [peers, addresses] = [ports.slice(0, 3), ports.slice(3, 6)].map((some) =>
      some.map((port) => `127.0.0.1:${port}`),
    ) as [string[], string[]];
    const env = { ...process.env, ...VARIABLES, CORDWOOD_BACKUP_TO: url };
    const all: Running[] = [];
    const run = (id: number): Running => {
      const args = [
        'start',
        '--id',
        id,
        '--cluster',
        peers.join(),
        '--port',
        ports[id + 2],
        '--data',
        `${dir}/${id}`,
      ];
      return all[all.push(start(process.execPath, [PROGRAM, ...args.map(String)], { env })) - 1]!;
    };
    const nodes = [1, 2, 3].map(run);
    const killAll = (): Promise<unknown> =>
      Promise.all(all.map(({ child, finished }) => (child.kill('SIGKILL'), finished)));
    t.teardown(killAll);
    const client = await Client.connect({ addresses, timeoutMs: 60_000, connectTimeoutMs: 60_000 });
    t.teardown(() => client.close());
    const leader = (): Promise<number> => until('a leader', async () => (await client.status()).leader);
    const current = async (): Promise<boolean> => {
      // A node that has just started can become the leader before it opens its client port.
      const metrics = await fetch(`http://${addresses[(await leader()) - 1]}/metrics`).then(
        (answer) => answer.text(),
        () => '',
      );
      return (
        /^cordwood_backup_shipping 1$/m.test(metrics) && /^cordwood_backup_lag_seconds 0$/m.test(metrics)
      );
    };
    let orders = 0;
    for (let round = 0; round < 3; round++) {
      for (const end = orders + 20; orders < end; orders++)
        await client.map('orders').put(`order-${orders}`, orders);
      if (round === 0) await until('the first base', current);
      if (round === 2) break;
      const id = await leader();
      nodes[id - 1]!.child.kill('SIGKILL');
      await nodes[id - 1]!.finished;
      nodes[id - 1] = run(id);
    }
    await client.map('orders').clear();
    await until('the backup', current);
    const overview = await fetch(`http://${addresses[(await leader()) - 1]}/v1/overview`).then((answer) =>
      answer.json(),
    );
    t.match(overview, { backup: { state: 'current', text: 's3://backups/shop has a backup' } });
    await killAll();
    t.notMatch(all.map((node) => node.stderr()).join(), CREDENTIALS.secretAccessKey);

    const { stdout } = await cordwood(['inspect', url], '', { env });
    const [, time] = /^deleted +(\S+) map clear orders/m.exec(stdout)!;
    const cluster = [`127.0.0.1:${ports[6]}`];
    const to = new Date(Date.parse(time!) - 1).toISOString();
    const made = await cordwood(
      ['restore', url, '--to', to, '--cluster', cluster[0]!, '--data', `${dir}/new`],
      '',
      { env },
    );
    t.match(made, { code: 0 });
    await using node = await RaftNode.start({ id: 1, cluster, dataDir: `${dir}/new/1` });
    await using restored = Client.local(node, { timeoutMs: PATIENCE_MS });
    t.equal(await restored.map('orders').count(), orders);
  });
});
