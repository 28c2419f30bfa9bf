import { Counters } from '../../../lib/data/counters/operations.ts';
import { type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'counters',
  make: (client, name) => client.counter(name).add(5),
  look: [Counters.get],
  lists: [[Counters.counters, (item) => `add ${item}`]],
};
