// An import that reports its progress and returns a result. Worker and caller may be different processes.
import { Client, RaftNode } from 'cordwood';
import { combine, QueuePart } from 'cordwood/primitives';

const machine = combine({ name: 'importer', parts: [new QueuePart()] });
const cluster = ['127.0.0.1:7312']; // in production three or five, each in a process of its own
const node = await RaftNode.start({ id: 1, cluster, dataDir: 'data/importer', machine });
const client = Client.local(node);
const imports = client.queue('imports');

// The worker.
const stopping = new AbortController();
const working = imports.work(
  async (job) => {
    const rows = job.value.csv.split('\n');
    let total = 0;
    for (const [i, row] of rows.entries()) {
      const amount = Number(row.split(',')[1]);
      if (Number.isNaN(amount)) throw new Error(`row ${i + 1} is broken`, { cause: `no amount in "${row}"` });
      total += amount;
      await job.progress({ done: i + 1, of: rows.length }); // rejects if the job was cancelled
    }
    return { rows: rows.length, total };
  },
  { signal: stopping.signal, onError: (error, job) => console.error(`job ${job.id}:`, error) },
);

// The caller.
const onProgress = ({ done, of }) => console.error(`${done} of ${of}`);
const result = await imports.run({ csv: 'ann,5\nbob,7\neve,9' }, { timeLimitMs: 60_000, onProgress });
console.log(result); // { rows: 3, total: 21 }

// A web server would answer with the number, and any of its replicas can look the job up later.
const id = await imports.push({ csv: 'ann,5\nbob' }, { maxTries: 1, keepResultMs: 3_600_000 });
const error = await imports.result(id).catch((error) => error);
const { progress, reason } = await imports.job(id);
console.log(error.code, progress); // JOB_FAILED { done: 1, of: 2 }
console.log(reason); // row 2 is broken: no amount in "bob"

stopping.abort();
await working;
await client.close();
await node.close();
