import { writeFileSync } from 'node:fs';
import type { Test } from 'tap';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { TestAuthority } from '../../transport/support/peer-certificates.ts';

/** Resolves to the type of each metric, from a leader that has everything that brings metrics of its own. */
export async function readMetrics(t: Test): Promise<Record<string, string>> {
  const directory = testDir(t);
  const authority = new TestAuthority();
  const tlsOf = (id: number) => {
    const { certificate, key } = authority.node(id);
    return { cert: certificate, key, ca: authority.pair.certificate };
  };
  const cluster = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const backupTo = `${directory}/backup`;
  const nodes = await Promise.all(
    [1, 2].map((id) =>
      RaftNode.start({ id, cluster, dataDir: `${directory}/${id}`, tls: tlsOf(id), backupTo }),
    ),
  );
  await using _nodes = {
    [Symbol.asyncDispose]: async () => {
      await Promise.all(nodes.map((node) => node.close()));
    },
  };
  await nodes[0]!.ready();
  const node = nodes[nodes[0]!.leader!.id - 1]!;
  const auth = `${directory}/auth.json`;
  writeFileSync(
    auth,
    JSON.stringify({
      users: {},
      anonymous: { rights: ['metrics'] },
      namespaces: { shop: { maxBytes: 1e9 } },
    }),
  );
  await using server = await startServer({ node, listen: { port: 0 }, tls: tlsOf(node.id), auth });
  await using client = Client.local(node);
  await using shop = Client.local(node, { namespace: 'shop' });
  await shop.counter('orders').add();
  await client.stack('logs').push('oak');
  await client.merged.counter('likes').add(1);
  await client.workflow('order', () => undefined).start(null);
  await client.cron('* * * * * *', { name: 'tick' }, () => undefined);
  let text = '';
  await until('a base of the backup, and a run of the schedule', async () => {
    text = await (await fetch(`http://${server.address}/metrics`)).text();
    return /^cordwood_backup_base_seconds/m.test(text) && /^cordwood_schedule_last_run/m.test(text);
  });
  const types = [...text.matchAll(/^# TYPE (cordwood_\w+) (\w+)$/gm)];
  return Object.fromEntries(types.map(([, name, type]) => [name!, type!] as const).sort());
}
