// A holder that stands still does not know that its lock has ended: what it writes afterwards must be refused.
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { until } from '../support/until.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { moduleUrl } from '../support/module-path.ts';

/** Long enough that an accidental stall does not end the lock before the first write. */
const TTL_MS = 4000;

/** Takes the lock, and writes with its token for each line that it gets. */
const HOLDER = `
  import { createInterface } from 'node:readline';
  import { Client } from ${JSON.stringify(moduleUrl('lib/client.ts'))};
  const client = await Client.connect({ addresses: [process.argv[1]] });
  const held = await client.lock('printer').acquire({ ttlMs: ${TTL_MS} });
  console.log('holds ' + held.token);
  for await (const line of createInterface({ input: process.stdin })) {
    const answer = await client.map('pages').put('last', line, { ifLock: held }).catch((error) => error.code);
    console.log(line + ' ' + answer);
  }
  await client.close();
`;

t.test('the writes of a holder that was stopped for twice its time are refused', async (t) => {
  const { node, server } = await serveOneNode(t);
  const client = Client.local(node);
  const pages = client.map<string>('pages');

  const holder = spawn(process.execPath, ['--input-type=module', '-e', HOLDER, server.address], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => holder.kill('SIGKILL'));
  const lines: string[] = [];
  createInterface({ input: holder.stdout }).on('line', (line) => lines.push(line));
  await until('it holds the lock', () => lines.length === 1);
  const token = Number(lines[0]!.split(' ')[1]);
  holder.stdin.write('first\n');
  await until('it writes', () => lines.length === 2);
  t.match(lines[1], /^first \d+$/);

  holder.kill('SIGSTOP');
  const next = await client.lock('printer').acquire({ ttlMs: 600_000 });
  t.ok(next.token > token);
  await pages.put('last', 'next', { ifLock: next });
  const takenMs = performance.now();
  await until('twice its time has passed', () => performance.now() > takenMs + TTL_MS);
  holder.kill('SIGCONT');
  holder.stdin.write('late\n');
  await until('it has tried', () => lines.length === 3);
  t.equal(lines[2], 'late CONFLICT');
  t.equal(await pages.get('last'), 'next');
  await next.release();
});
