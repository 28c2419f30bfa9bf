import type { Result } from '../../../protocol/operations/operation.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import { operationRoutes } from '../../server/routes/operation-routes.ts';
import { Locks } from './operations.ts';

export function routes(): Route[] {
  return operationRoutes(Locks, {
    acquire: {
      before: ({ call }, fields) => {
        if ('waitMs' in fields) fields['waitMs'] = Math.min(fields['waitMs'] as number, call.timeoutMs);
      },
    },
    release: {
      present: async ({ name, owner }, { read }) => {
        const { holders } = await read(Locks.holders, { name });
        return { facts: (holders as Result[]).find((holder) => holder['owner'] === owner) ?? {} };
      },
    },
    holders: {
      // The wait for another holder ends as soon as the caller loses its permission.
      before: ({ call, loss }) => void (call.signal = loss ?? undefined),
    },
  });
}
