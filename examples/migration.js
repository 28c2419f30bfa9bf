// A migration: version 2 adds an index, and its timer fills that index in steps after the activation.
//
// 1. From the activation on (`meta.version >= 2`), commands maintain the index for everything that they change.
// 2. `dueMs` returns 0 until the migration is done. Each `tick` indexes a limited number of entries, and stores the last
//    key in a collection, so the migration continues after a restart.
// 3. Until the index is complete, queries scan as before, or throw a `CommandError`. They must not read that index.
//
// A migration that takes more than 5 s causes the warning `TIMER_OVERDUE` until it ends. Keep its code until it has
// finished in every cluster.
import assert from 'node:assert/strict';
import { collection, CommandError, defineMachine } from 'cordwood';
import { faultErrors, simulateUpgrade } from 'cordwood/testing';

/** Visits every order, which is what the index is to avoid. */
const scan = (orders, owner) =>
  [...orders.entries()].filter(([, order]) => order.owner === owner).map(([id]) => id);

const version1 = () =>
  defineMachine({
    name: 'book',
    collections: { orders: collection() },
    commands: {
      place({ orders }, { id, owner }) {
        if (orders.has(id)) throw new CommandError('This ID is taken.');
        orders.set(id, { owner });
      },
      cancel: ({ orders }, id) => orders.delete(id),
    },
    queries: {
      all: ({ orders }) => [...orders.entries()],
      ordersOf: ({ orders }, owner) => scan(orders, owner),
    },
  });

/** A tick delays all other commands. Use about 1000 in production; this value shows several steps. */
const ORDERS_PER_TICK = 4;
const prefixOf = (owner) => `${JSON.stringify(owner)}/`;
const isIndexed = ({ migrations }) => migrations.get('byOwner')?.isDone === true;

const version2 = () =>
  defineMachine({
    name: 'book',
    version: 2,
    oldestVersion: 1,
    // The progress is replicated state, so the migration continues after restarts and leader changes.
    collections: { orders: collection(), byOwner: collection(), migrations: collection() },
    // From the activation on, commands maintain the index for every order, whether or not the migration has reached it.
    commands: {
      place({ orders, byOwner }, { id, owner }, meta) {
        if (orders.has(id)) throw new CommandError('This ID is taken.');
        orders.set(id, { owner });
        if (meta.version >= 2) byOwner.set(prefixOf(owner) + id, id);
      },
      cancel({ orders, byOwner }, id, meta) {
        if (meta.version >= 2 && orders.has(id)) byOwner.delete(prefixOf(orders.get(id).owner) + id);
        return orders.delete(id);
      },
    },
    dueMs: (state, meta) => (meta.version >= 2 && !isIndexed(state) ? 0 : null), // 0: now
    tick(state, meta) {
      // Each new leader also calls `tick`, even if nothing is due.
      if (meta.version < 2 || isIndexed(state)) return;
      const { orders, byOwner, migrations } = state;
      let after = migrations.get('byOwner')?.after;
      for (let count = 0; count < ORDERS_PER_TICK; count++) {
        const next = orders.first({ after });
        if (next === undefined) return migrations.set('byOwner', { isDone: true });
        const [id, { owner }] = next;
        byOwner.set(prefixOf(owner) + id, id);
        after = id;
      }
      migrations.set('byOwner', { after });
    },
    queries: {
      all: ({ orders }) => [...orders.entries()],
      // An incomplete index would give wrong answers. If the scan is too slow, throw a CommandError instead.
      ordersOf: (state, owner) =>
        isIndexed(state)
          ? [...state.byOwner.entries({ prefix: prefixOf(owner) })].map(([, id]) => id)
          : scan(state.orders, owner),
      isIndexed,
    },
  });

const OWNERS = ['ann', 'bob'];
const phases = new Set();
await simulateUpgrade({
  from: version1,
  to: version2,
  seeds: 2,
  expectedErrors: [...faultErrors, 'BAD_COMMAND'],
  step({ client, rng }) {
    const book = client.for(version2);
    const id = String(Math.floor(rng.next() * 40));
    const owner = OWNERS[Math.floor(rng.next() * OWNERS.length)];
    return rng.next() < 0.7 ? book.send('place', { id, owner }) : book.send('cancel', id);
  },
  // The answers are right before, during and after the migration.
  invariant({ ask, isActivated }) {
    const orders = new Map(ask('all'));
    for (const owner of OWNERS) assert.deepEqual(ask('ordersOf', owner), scan(orders, owner));
    phases.add(isActivated ? (ask('isIndexed') ? 'indexed' : 'migrating') : 'version 1');
  },
});
console.log([...phases].join(', ')); // version 1, migrating, indexed
