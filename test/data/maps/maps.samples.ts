import { Maps } from '../../../lib/data/maps/operations.ts';
import { type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'maps',
  make: (client, name) =>
    client.map(name).transact({ changes: ['key', 'other'].map((key) => ({ key, value: 1 })) }),
  look: [Maps.list],
  lists: [
    [Maps.maps, (item) => `put ${item} k v`],
    [Maps.list, (item) => `put long ${item} v`],
  ],
};
