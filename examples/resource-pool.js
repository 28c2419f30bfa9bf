// A pool of resources on a stack. The resource that was returned last is borrowed first, so caches stay warm.
//
// A crash, or a call with an unknown outcome, can leave a resource on a holder's stack. Call `reclaim` when the holder
// starts, and after an error, but only while that holder uses no resource. To free a resource automatically after a
// timeout, use a lock instead.
import { randomUUID } from 'node:crypto';
import { startTestNode } from 'cordwood/testing';

async function giveBack(held) {
  // An earlier attempt may have emptied the stack, or dropped it.
  await held.move('pool/free').catch((error) => {
    if (error.code !== 'NOT_FOUND') throw error;
  });
  await held.drop();
}

async function withResource(client, holder, use) {
  const held = client.stack(`pool/held/${holder}/${randomUUID()}`);
  const resource = await client.stack('pool/free').move(held, { waitMs: 30_000 });
  if (resource === undefined) throw new Error('no resource became free');
  try {
    return await use(resource);
  } finally {
    await giveBack(held);
  }
}

async function reclaim(client, holder) {
  for await (const { name } of client.stacks(`pool/held/${holder}/`)) await giveBack(client.stack(name));
}

const { client, close } = await startTestNode();
await client.stack('pool/free').push('gpu-0');

await reclaim(client, 'ann');
console.log(await Promise.all([1, 2].map(() => withResource(client, 'ann', (gpu) => gpu)))); // [ 'gpu-0', 'gpu-0' ]
console.log(await client.stack('pool/free').range()); // [ 'gpu-0' ]
await close();
