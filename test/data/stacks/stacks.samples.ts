import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'stacks',
  make: (client, name) => client.stack(name).pushMany(['a', 'b', 'c']),
  look: [Stacks.size, Stacks.top, Stacks.range],
  lists: [[Stacks.list, (item) => `create ${item}`]],
};
