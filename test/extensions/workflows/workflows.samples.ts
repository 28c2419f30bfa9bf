import { Workflows } from '../../../lib/extensions/workflows/operations.ts';
import type { TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'workflows',
  make: async (client, name) => ({ id: await client.workflow(name).start('old', { id: 'run' }) }),
  makesFields: true,
  look: [Workflows.runs],
};
