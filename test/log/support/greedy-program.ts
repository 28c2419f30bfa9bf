// Started by greedy-program.slow.test.ts where few files may be open: takes all descriptors, beside an embedded node.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout } from 'node:timers/promises';
import threads from 'node:worker_threads';
import { Client, RaftNode } from '../../../lib/index.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const VALUES = 48;
/** The longest time for which the program takes every descriptor that comes free. */
const RACE_MS = 5000;

const [dataDir, port] = process.argv.slice(2) as [string, string];
const damaged: number[] = [];
const node = await RaftNode.start({ id: 1, cluster: [`127.0.0.1:${port}`], dataDir });
node[INTERNALS].state.pager.onDamage = (file) => void damaged.push(file);
await node.ready();
// Waits for the snapshot thread, and leaves the page thread to be started without descriptors.
await node.vacuum();
const held: number[] = [];
let isGreedy = true;
const holdAll = (): unknown =>
  isGreedy &&
  attempt(() => {
    for (;;) held.push(fs.openSync('/dev/null', 'r'));
  });
// A thread starts late, as on an overloaded host, and the program tries to take the descriptors that were freed for it.
threads.Worker = class extends threads.Worker {
  constructor(program: string | URL, options?: threads.WorkerOptions) {
    const delay = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);';
    super(options?.eval === true ? delay + String(program) : program, options);
    setImmediate(holdAll);
  }
};
syncBuiltinESMExports();
const map = Client.local(node).map('m');
const valueOf = (i: number): Buffer => Buffer.alloc(900_000, i);

async function writeAndVacuum(first: number, end: number): Promise<{ done: boolean; isRead: boolean }> {
  for (let i = first; i < end; i++) await map.put(`k${i}`, valueOf(i), { timeoutMs: 60_000 });
  const { done, ...details } = await node.vacuum();
  if (!done) process.stderr.write(JSON.stringify(details));
  let isRead = true;
  for (let i = 0; i < end; i++)
    isRead &&= valueOf(i).equals((await map.get(`k${i}`, { timeoutMs: 60_000 })) as Buffer);
  return { done, isRead };
}

// The reserves suffice while the program only holds its descriptors.
holdAll();
const whileHeld = {
  ...(await writeAndVacuum(0, VALUES)),
  failed: node.metrics().snapshots.failed,
  isPaged: fs.existsSync(`${dataDir}/pages`),
};

// A program that keeps opening files can drain a reserve. Work may then wait, but it completes when descriptors return.
const timer = setInterval(holdAll, 1);
const work = writeAndVacuum(VALUES, VALUES + 16);
await Promise.race([work, setTimeout(RACE_MS, undefined, { ref: false })]);
clearInterval(timer);
isGreedy = false;
for (const fd of held) fs.closeSync(fd);
const afterRace = await work;
await node.close();
process.stdout.write(JSON.stringify({ whileHeld, afterRace, damaged }));
