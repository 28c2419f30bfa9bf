import { Locks } from '../../../lib/data/locks/operations.ts';
import { run, type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'locks',
  make: (client, name) => run(client, Locks.acquire, { name, owner: 'owner', ttlMs: 600_000 }),
  look: [Locks.holders],
  lists: [[Locks.locks, (item) => `lock ${item} me 10m`]],
};
