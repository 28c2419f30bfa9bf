import { Merged } from '../../../lib/data/crdts/operations.ts';
import { run, value, type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'crdts',
  make: (client, name) =>
    Promise.all([
      run(client, Merged.add, { name }),
      run(client, Merged.setAdd, { name, member: 'member' }),
      run(client, Merged.mapPut, { name, key: 'key', value }),
    ]),
  look: [Merged.get, Merged.setValues, Merged.mapEntries],
  lists: [
    [Merged.names, (item) => `merged add ${item}`, Merged.counters],
    [Merged.setValues, (item) => `merged insert long ${item}`],
    [Merged.mapEntries, (item) => `merged put long ${item} v`],
  ],
};
