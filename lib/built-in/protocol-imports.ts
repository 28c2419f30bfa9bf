import { bullmq } from '../extensions/bullmq/index.ts';
import { counters } from '../data/counters/index.ts';
import { locks } from '../data/locks/index.ts';
import { maps } from '../data/maps/index.ts';
import { namespaces } from '../data/namespaces/index.ts';
import { queues } from '../data/queues/index.ts';
import { stacks } from '../data/stacks/index.ts';
import type { DataType } from '../operations/data-type.ts';
import type { ExtensionImports, ProtocolImports } from '../server/load-protocols.ts';

/**
 * What HTTP and RESP do for data types beyond their tables. This is not in the descriptors, because every node loads
 * those: with `import()` in them, a program that embeds a node could not be bundled into one file.
 */
export const PROTOCOL_IMPORTS: ProtocolImports = new Map<DataType, ExtensionImports>([
  [stacks, { http: () => import('../data/stacks/routes.ts'), resp: () => import('../data/stacks/resp.ts') }],
  [maps, { http: () => import('../data/maps/routes.ts') }],
  [locks, { http: () => import('../data/locks/routes.ts') }],
  [counters, { http: () => import('../data/counters/routes.ts') }],
  [queues, { http: () => import('../data/queues/routes.ts') }],
  [namespaces, { http: () => import('../data/namespaces/routes.ts') }],
  [bullmq, { http: () => import('../extensions/bullmq/routes.ts') }],
]);
