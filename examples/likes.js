// Likes that are counted even during an outage: each node counts independently, and nothing is lost when the nodes are
// connected again.
import { setTimeout } from 'node:timers/promises';
import { Client, RaftNode, StackMachine } from 'cordwood';

const cluster = ['127.0.0.1:7401', '127.0.0.1:7402', '127.0.0.1:7403'];
const start = (id) =>
  RaftNode.start({ id, cluster, dataDir: `data/likes-${id}`, machine: new StackMachine() });
const likesOn = (node) => Client.local(node).merged.counter('likes');
const untilAllHave = async (nodes, likes) => {
  for (const node of nodes) while ((await likesOn(node).get()) < likes) await setTimeout(20);
};

let [first, second, third] = await Promise.all([1, 2, 3].map(start));
await likesOn(first).add(10);
await untilAllHave([second, third], 10);

// Two of three nodes are down. There is no majority, but likes are still counted.
await Promise.all([second.close(), third.close()]);
console.log(await likesOn(first).add(5)); // 15

// Now another node runs alone. It does not know the last five likes.
await first.close();
second = await start(2);
console.log(await likesOn(second).add(2)); // 12

// All nodes are connected again.
[first, third] = await Promise.all([start(1), start(3)]);
await untilAllHave([first, second, third], 17);
console.log(await likesOn(third).get()); // 17

await Promise.all([first, second, third].map((node) => node.close()));
