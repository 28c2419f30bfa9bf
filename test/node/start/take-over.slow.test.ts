import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../../support/tap.ts';
import { RaftNode, StackMachine, type NodeOptions } from '../../../lib/index.ts';
import { freePorts } from '../../support/free-ports.ts';
import { PROGRAM, type Running, start as run } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';

const root = mkdtempSync(path.join(tmpdir(), 'cordwood-take-over-'));
t.teardown(() => rmSync(root, { recursive: true }));

t.test('a node waits for its predecessor, which passes its leadership on meanwhile', async (t) => {
  const cluster = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const start = async (id: number, more: Partial<NodeOptions> = {}): Promise<RaftNode> => {
    const dataDir = path.join(root, String(id));
    const node = await RaftNode.start({ id, cluster, dataDir, machine: new StackMachine(), ...more });
    t.teardown(() => node.close({ transfer: false }));
    return node;
  };
  const nodes = await Promise.all([start(1), start(2)]);
  await Promise.all(nodes.map((node) => node.ready({ timeoutMs: 60_000 })));
  const old = await until('a leader', () => nodes.find((node) => node.status().role === 'leader'));
  const other = 3 - old.id;
  await t.rejects(start(other), { code: 'DIRECTORY_LOCKED' });
  await t.rejects(start(other, { takeoverMs: 20 }), { code: 'DIRECTORY_LOCKED', message: /waited 20 ms/ });
  await t.rejects(start(other, { takeoverMs: 60_000, joinSignal: AbortSignal.abort() }), { code: 'ABORTED' });

  const successor = start(old.id, { takeoverMs: 120_000 });
  await until('the other node to lead', () => old.leader?.id === other);
  await old.close();
  await (await successor).ready({ timeoutMs: 60_000 });
});

t.test('cordwood start --takeover-ms', async (t) => {
  const [peers, port] = await freePorts(2);
  const line = `--id auto --cluster 127.0.0.1:${peers} --port ${port} --takeover-ms 120000 --data`.split(' ');
  const data = path.join(root, 'command');
  const start = async (says: string): Promise<Running> => {
    const node = run(process.execPath, [PROGRAM, ...line, data]);
    t.teardown(() => (node.child.kill('SIGKILL'), node.finished));
    await until(says, () => (node.stdout() + node.stderr()).includes(says));
    return node;
  };
  const push = async (): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}/sPush`, { method: 'POST', body: 'a,b' })).text();
  const old = await start('node is up');
  t.equal(await push(), '1\n');
  const next = await start('waiting for the previous process');
  old.child.kill('SIGTERM');
  await until('the next to be up', () => (next.stdout() + next.stderr()).includes('node is up'));
  t.equal(await push(), '2\n');
});
