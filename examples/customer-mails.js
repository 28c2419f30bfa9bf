// Mails with a limit for each customer. One customer's newsletter does not hold up another's password reset.
import { Client, RaftNode } from 'cordwood';
import { combine, QueuePart } from 'cordwood/primitives';

const machine = combine({ name: 'mailer', parts: [new QueuePart()] });
const cluster = ['127.0.0.1:7311']; // in production three or five, each in a process of its own
const node = await RaftNode.start({ id: 1, cluster, dataDir: 'data/mailer', machine });
const client = Client.local(node);

const mails = client.queue('mails');
// These limits hold for all workers together.
await mails.set({ groupMaxTaken: 2, groupPerMinute: 3 });
await mails.setGroup('premium', { perMinute: 600 });

const letters = (count) => Array.from({ length: count }, (_, i) => `letter ${i + 1}`);
await mails.pushMany(letters(10_000), { group: 'big' });
await mails.pushMany(letters(4), { group: 'premium' });
await mails.push('reset', { group: 'small' });
await mails.push('invoice', { group: 'big', priority: 10 }); // overtakes only the jobs of its own group

const sent = [];
const stopping = new AbortController();
await mails.work(
  (job) => {
    if (sent.push(`${job.group}: ${job.value}`) === 8) stopping.abort();
  },
  { signal: stopping.signal },
);

console.log(sent.slice(0, 3).join(', ')); // big: invoice, premium: letter 1, small: reset
console.log(sent.slice(3, 5).join(', ')); // big: letter 1, premium: letter 2
console.log(sent.slice(5).join(', ')); // big: letter 2, premium: letter 3, premium: letter 4
// The rest of the newsletter waits for the next minute.
console.log(await mails.take(), (await mails.status()).waiting); // undefined 9998

await mails.drop();
await client.close();
await node.close();
