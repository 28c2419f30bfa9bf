import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import { type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'namespaces',
  make: (client, name) =>
    client.command(Buffer.concat([namespacePrefix(name), encodeValue([StackOp.create, name])])),
  look: [],
};
