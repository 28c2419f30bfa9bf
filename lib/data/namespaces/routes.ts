import type { Result } from '../../../protocol/operations/operation.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import { operationRoutes } from '../../server/routes/operation-routes.ts';
import { Namespaces } from './operations.ts';

export function routes(): Route[] {
  return operationRoutes(Namespaces, {
    drop: {
      present: async ({ name }, { read }) => {
        const { namespaces } = await read(Namespaces.namespaces, { prefix: name, limit: 1 });
        return { facts: (namespaces as Result[]).find((each) => each['name'] === name) ?? {} };
      },
    },
  });
}
