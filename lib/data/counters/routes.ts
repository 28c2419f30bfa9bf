import type { Route } from '../../server/routes/http-routes.ts';
import { operationRoutes } from '../../server/routes/operation-routes.ts';
import { Counters } from './operations.ts';

export function routes(): Route[] {
  return operationRoutes(Counters, {
    delete: { present: async ({ name }, { read }) => ({ facts: await read(Counters.get, { name }) }) },
  });
}
