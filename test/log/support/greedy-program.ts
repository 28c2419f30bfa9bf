// Started by greedy-program.slow.test.ts where few files may be open: takes each descriptor that comes free, beside an embedded node.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import threads from 'node:worker_threads';
import { Client, RaftNode } from '../../../lib/index.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';

const [dataDir, port] = process.argv.slice(2) as [string, string];
const node = await RaftNode.start({ id: 1, cluster: [`127.0.0.1:${port}`], dataDir });
await node.ready();
// Waits for the snapshot thread, and leaves the page thread to be started without descriptors.
await node.vacuum();
// As on an overloaded host.
threads.Worker = class extends threads.Worker {
  constructor(program: string | URL, options?: threads.WorkerOptions) {
    const delay = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);';
    super(options?.eval === true ? delay + String(program) : program, options);
  }
};
syncBuiltinESMExports();
const map = Client.local(node).map('m');
const held: number[] = [];
const holdAll = (): unknown =>
  attempt(() => {
    for (;;) held.push(fs.openSync('/dev/null', 'r'));
  });
holdAll();
const timer = setInterval(holdAll, 1);
for (let i = 0; i < 48; i++) await map.put(`k${i}`, Buffer.alloc(900_000, i), { timeoutMs: 60_000 });
const { done, ...details } = await node.vacuum();
const isRead = Buffer.alloc(900_000, 1).equals((await map.get('k1')) as Buffer);
const { failed } = node.metrics().snapshots;
clearInterval(timer);
for (const fd of held) fs.closeSync(fd);
await node.close();
if (!done) process.stderr.write(JSON.stringify(details));
process.stdout.write(JSON.stringify({ done, isRead, failed, isPaged: fs.existsSync(`${dataDir}/pages`) }));
