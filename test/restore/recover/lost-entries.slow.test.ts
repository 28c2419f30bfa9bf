// @shares-process
import fs from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { run } from '../../bin/support/run-command.ts';

const valueOf = (n: number): string => `<${n}>`.repeat(100);

t.test('recover keeps what follows lost entries, also if they opened the session', async (t) => {
  const dir = testDir(t);
  const [old, recovered] = [path.join(dir, 'old'), path.join(dir, 'new')];
  const cluster = [`127.0.0.1:${(await freePorts(1))[0]}`];
  const use = async (dataDir: string, action: (client: Client) => Promise<unknown>): Promise<void> => {
    const node = await RaftNode.start({ id: 1, cluster, dataDir });
    const client = Client.local(node);
    await action(client).finally(() => client.close().finally(() => node.close()));
  };
  await use(old, async (client) => {
    for (let n = 0; n < 6; n++) await client.map('m').put(`${n}`, valueOf(n));
    const queue = client.queue('q');
    await queue.push(valueOf(6));
    const id = await queue.push('cancel me');
    await queue.push('keep me');
    await queue.cancel(id);
  });
  const file = path.join(old, 'log', '0000000000000001.log');
  const bytes = fs.readFileSync(file);
  const [first, fourth] = [bytes.indexOf(valueOf(0)), bytes.indexOf(valueOf(3))];
  bytes.fill(0, bytes.indexOf(valueOf(6)), bytes.indexOf(valueOf(6)) + 9);
  fs.writeFileSync(file, bytes.fill(0, 0, first + 9).fill(0, fourth, fourth + 9));

  await t.rejects(RaftNode.start({ id: 1, cluster, dataDir: old }), {
    code: 'LOG_DAMAGED',
    message: /cordwood recover/,
  });
  t.match(await run(['inspect', old]), {
    code: 1,
    stdout: /repair +the log lacks entries 1 to \d+, entry \d+, entry \d+\./,
  });
  t.match(await run(['recover', old, '--cluster', cluster[0]!, '--id', '1', '--data', recovered, '--yes']), {
    code: 0,
    stdout:
      /LOST: the commands in entries 1 to \d+, before .*\nLOST: the commands in entry \d+, after .* and before/,
  });
  await use(recovered, async (client) => {
    const values = await Promise.all([0, 1, 2, 3, 4, 5].map((n) => client.map('m').get(`${n}`)));
    t.strictSame(values, [undefined, valueOf(1), valueOf(2), undefined, valueOf(4), valueOf(5)]);
    t.equal(await client.queue('q').take(), undefined, 'the queue is paused');
    await client.queue('q').resume();
    const jobs = [await client.queue('q').take(), await client.queue('q').take()];
    t.strictSame(
      jobs.map((job) => job?.value),
      ['cancel me', 'keep me'],
      'no job has taken over the id of another',
    );
    t.match(JSON.stringify(await client.admin.explain()), /undone-/, 'the cancel that has failed is listed');
  });
});
