// Undo and redo with two stacks. Each edit pushes the new state of a document, so the top is the current state.
// Each action is atomic, so neither a crash nor another client can lose a state between the two stacks.
//
// Open each document once in a process, and do not modify a state after you pass it to `edit`. Overlapping calls from
// different processes take effect in either order.
import { startTestNode } from 'cordwood/testing';

async function openHistory(client, name, maxSize) {
  const history = client.stack(`${name}/history`);
  const undone = client.stack(`${name}/undone`);
  await Promise.all([history.create(), undone.create()]);
  // Each action starts when the previous one has ended. Otherwise `undo` could overtake the transaction of `edit`.
  let last = Promise.resolve();
  const inTurn = (action) => (last = last.then(action, action));
  return {
    edit: (state) =>
      inTurn(() =>
        client.transaction((tx) => {
          tx.stack(history.name).push(state, { maxSize, dropOldest: true });
          tx.stack(undone.name).clear(); // after a new edit, there is nothing to redo
        }),
      ),
    undo: () => inTurn(() => history.move(undone)),
    redo: () => inTurn(() => undone.move(history)),
    list: () => inTurn(() => history.range()),
  };
}

const { client, close } = await startTestNode();

const letter = await openHistory(client, 'letter', 3);
for (const text of ['D', 'De', 'Dea', 'Dear']) await letter.edit(text);
console.log(await letter.list()); // [ 'Dear', 'Dea', 'De' ]
console.log(await letter.undo()); // Dear
console.log(await letter.undo()); // Dea
console.log(await letter.redo()); // Dea
await letter.edit('Deal');
console.log(await letter.redo()); // undefined
console.log(await letter.list()); // [ 'Deal', 'Dea', 'De' ]
await close();
