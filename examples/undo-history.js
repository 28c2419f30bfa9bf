// Documents with undo, redo and live viewers. A map has the current text, and two bounded stacks have the earlier and
// the undone texts. Each action is one transaction, so any number of processes can edit, and a crash loses no text.
// Actions that overlap take effect in either order.
import { startTestNode } from 'cordwood/testing';

const BOUND = { maxSize: 3, dropOldest: true };

// A watch takes a prefix. Without the slash, a viewer of `doc1` would also see `doc10`.
const keyOf = (id) => `${encodeURIComponent(id)}/`;

/**
 * Applies `['edit', text]`, `['undo']` or `['redo']`, and resolves to the document after it. If the outcome is
 * unknown, retry with the same `idempotencyKey`: otherwise one click could undo two edits.
 */
function change(client, id, [action, text], idempotencyKey) {
  const key = keyOf(id);
  return client.transaction(
    async (tx) => {
      const [undo, redo] = [tx.stack(`${key}undo`), tx.stack(`${key}redo`)];
      const [from, to] = action === 'redo' ? [redo, undo] : [undo, redo];
      const old = (await tx.map('documents').get(key)) ?? { text: '', version: 0 };
      const next = { text, version: old.version + 1 };
      if (action === 'edit') {
        undo.push(old.text, BOUND);
        redo.clear();
      } else {
        next.text = await from.pop();
        if (next.text === undefined) return old; // there is nothing to undo or redo
        to.push(old.text, BOUND);
      }
      tx.map('documents').put(key, next);
      return next;
    },
    { idempotencyKey, fingerprint: idempotencyKey && [id, action, text] },
  );
}

/** Yields the document, and then each new version. A viewer that has fallen too far behind skips to the current one. */
async function* view(client, id, signal) {
  for (;;) {
    try {
      const changes = client.map('documents').watch(keyOf(id), { initial: true, signal });
      for await (const { value } of changes) yield value;
      return;
    } catch (error) {
      if (error.code !== 'COMPACTED') throw error;
    }
  }
}

const { client, close } = await startTestNode();

for (const text of ['D', 'De', 'Dea', 'Dear']) await change(client, 'letter', ['edit', text]);
const viewer = view(client, 'letter');
console.log((await viewer.next()).value); // { text: 'Dear', version: 4 }
console.log(await change(client, 'letter', ['undo'], 'click-17')); // { text: 'Dea', version: 5 }
console.log(await change(client, 'letter', ['undo'], 'click-17')); // { text: 'Dea', version: 5 }
console.log(await change(client, 'letter', ['redo'])); // { text: 'Dear', version: 6 }
console.log((await viewer.next()).value); // { text: 'Dea', version: 5 }
await viewer.return();
await close();
