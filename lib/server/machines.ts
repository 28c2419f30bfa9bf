import { Counters } from '../../protocol/machines/counters.ts';
import { Locks } from '../../protocol/machines/locks.ts';
import { Queues } from '../../protocol/machines/queues.ts';
import type { MachineRoutes } from './http/http-routes.ts';
import { operationRoutes } from './http/operation-routes.ts';
import { mapRoutes } from './maps/map-routes.ts';
import { stackRoutes } from './stacks/stack-routes.ts';

const lockRoutes: MachineRoutes = {
  machine: 'stack',
  keeps: 'locks',
  examples: (address) => [`curl http://${address}/v1/locks/printer           who holds a lock?`],
  routes: (client) =>
    operationRoutes(client, Locks, {
      acquire: {
        before: ({ call }, fields) => {
          if ('waitMs' in fields) fields['waitMs'] = Math.min(fields['waitMs'] as number, call.timeoutMs);
        },
      },
      holders: {
        // The wait for another holder ends as soon as the caller loses its right.
        before: ({ call, loss }) => void (call.signal = loss ?? undefined),
      },
    }),
};

const counterRoutes: MachineRoutes = {
  machine: 'stack',
  keeps: 'counters',
  examples: (address) => [`curl -X POST http://${address}/v1/counters/visits    add 1 to a counter`],
  routes: (client) => operationRoutes(client, Counters),
};

const queueRoutes: MachineRoutes = {
  machine: 'stack',
  keeps: 'queues',
  examples: (address) => [
    `curl http://${address}/v1/queues/mail/push -d '{"value":1}'   add a job`,
    `curl -X POST http://${address}/v1/queues/mail/take               take it`,
  ],
  routes: (client) => operationRoutes(client, Queues),
};

/** The HTTP interfaces of this package's machines. */
export const machines: readonly MachineRoutes[] = [
  stackRoutes,
  mapRoutes,
  lockRoutes,
  counterRoutes,
  queueRoutes,
];
