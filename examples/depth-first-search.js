// Three workers place six queens on a board, and share a stack of partial solutions.
import { startTestNode } from 'cordwood/testing';

const { client, close } = await startTestNode();

const COLUMNS = [0, 1, 2, 3, 4, 5];
const isSafe = (board, column) =>
  board.every((other, row) => other !== column && Math.abs(other - column) !== board.length - row);

async function search(worker) {
  const own = client.stack(`boards/${worker}`);
  await own.create();
  while ((await client.counter('open').get()) > 0) {
    if ((await own.size()) === 0) await client.stack('boards').move(own, { waitMs: 100 });
    await client.transaction(async (tx) => {
      const board = await tx.stack(own.name).pop();
      if (board === undefined) return;
      const columns = COLUMNS.filter((column) => isSafe(board, column));
      if (board.length === COLUMNS.length) tx.stack('solutions').push(board);
      for (const column of columns) tx.stack('boards').push([...board, column]);
      tx.counter('open').add(columns.length - 1);
    });
  }
}

await client.counter('open').add(1);
await client.stack('boards').push([]);
await Promise.all(['a', 'b', 'c'].map(search));
console.log(await client.stack('solutions').size()); // 4
await close();
