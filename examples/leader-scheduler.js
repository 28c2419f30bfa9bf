// A scheduler: the leader assigns tasks to the nodes, and each node watches for its own.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client, collection, CommandError, defineMachine, RaftNode } from 'cordwood';

const WAIT_MS = 20_000;
const WATCH = { level: 'local', timeoutMs: 2 * WAIT_MS };

const scheduler = () =>
  defineMachine({
    name: 'scheduler',
    collections: { waiting: collection(), assigned: collection(), done: collection() },
    commands: {
      submit: ({ waiting }, task) => void waiting.set(task, true),
      assign({ waiting, assigned }, { task, worker }) {
        if (!waiting.delete(task)) throw new CommandError('This task is not waiting.');
        assigned.set(`${worker}/${task}`, task);
      },
      finish({ assigned, done }, { task, worker }) {
        if (assigned.delete(`${worker}/${task}`)) done.set(task, worker);
      },
    },
    queries: {
      next: ({ waiting, assigned, done }) => ({
        task: waiting.first()?.[0],
        turn: assigned.size + done.size,
      }),
      taskOf: ({ assigned }, worker) => assigned.first({ prefix: `${worker}/` })?.[1],
      workerOf: ({ done }, task) => done.get(task),
    },
    waits: {
      next: ({ waiting }) => (waiting.size > 0 ? 0 : WAIT_MS),
      taskOf: ({ assigned }, worker) => (assigned.first({ prefix: `${worker}/` }) ? 0 : WAIT_MS),
      workerOf: ({ done }, task) => (done.has(task) ? 0 : WAIT_MS),
    },
    // A write wakes only the queries that wait for its key.
    waitKeys: {
      next: () => ({ collection: 'waiting' }),
      taskOf: (worker) => ({ collection: 'assigned', prefix: `${worker}/` }),
      workerOf: (task) => ({ collection: 'done', key: task }),
    },
  });

/** Runs on the leader. Because of `ifTerm`, a deposed leader cannot assign anything after its successor has begun. */
async function assignTasks(node, { term, signal }) {
  const client = Client.local(node, { ifTerm: term });
  const tasks = client.for(scheduler);
  try {
    while (!signal.aborted) {
      const { task, turn } = await tasks.ask('next', undefined, { ...WATCH, signal });
      const { members } = node.members();
      if (task !== undefined) await tasks.send('assign', { task, worker: members[turn % members.length].id });
    }
  } finally {
    await client.close();
  }
}

/** Runs on every node. A node may be slightly behind, and see a task again, so the work must be safe to repeat. */
async function work(node, signal) {
  const tasks = Client.local(node).for(scheduler);
  while (!signal.aborted)
    try {
      const task = await tasks.ask('taskOf', node.id, { ...WATCH, signal });
      if (task !== null) await tasks.send('finish', { task, worker: node.id });
    } catch (error) {
      if (error.code === 'CLOSED') return;
      if (!signal.aborted) console.error(error);
    }
}

const cluster = ['127.0.0.1:7111', '127.0.0.1:7112', '127.0.0.1:7113'];
const data = await mkdtemp(path.join(tmpdir(), 'cordwood-'));
const nodes = await Promise.all(
  cluster.map((_, i) =>
    RaftNode.start({ id: i + 1, cluster, dataDir: path.join(data, `${i + 1}`), machine: scheduler() }),
  ),
);
const stop = new AbortController();
const workers = nodes.map((node) => work(node, stop.signal));
for (const node of nodes) node.whileLeader((context) => assignTasks(node, context));

const tasks = Client.local(nodes[0], { timeoutMs: WAIT_MS }).for(scheduler);
async function run(task) {
  await tasks.send('submit', task);
  return `${task} ran on node ${await tasks.ask('workerOf', task, WATCH)}`;
}
console.log(await run('backup')); // backup ran on node 1
console.log(await run('report')); // report ran on node 2
// The next leader takes over the scheduling.
await nodes.find((node) => node.leader?.id === node.id)?.resign();
console.log(await run('cleanup')); // cleanup ran on node 3

stop.abort();
await Promise.all(workers);
await Promise.all(nodes.map((node) => node.close()));
await rm(data, { recursive: true });
