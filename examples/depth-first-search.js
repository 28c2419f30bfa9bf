// Three workers place six queens on a board, and share a stack of partial solutions.
import { startTestNode } from 'cordwood/testing';

const { client, close } = await startTestNode();

const COLUMNS = [0, 1, 2, 3, 4, 5];
const isSafe = (board, column) =>
  board.every((other, row) => other !== column && Math.abs(other - column) !== board.length - row);

const expand = (board, context) =>
  client.transaction((tx) => {
    tx.ack(context); // deletes the board in the commit that stores its successors
    if (board.length === COLUMNS.length) tx.stack('solutions').push(board);
    for (const column of COLUMNS) if (isSafe(board, column)) tx.stack('boards').push([...board, column]);
  });

const boards = client.stack('boards');
await boards.push([]);
await Promise.all([1, 2, 3].map(() => boards.work(expand, { untilEmpty: true })));
console.log(await client.stack('solutions').size()); // 4
await close();
