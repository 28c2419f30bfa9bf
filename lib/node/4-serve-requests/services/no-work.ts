import type { WorkList } from '../../../../protocol/client/work-list.ts';
import type { AdminOp, ServiceDefinition } from './node-service.ts';

export const WORK_SERVICE = 'work';
export const WORK_REQUEST: Omit<AdminOp, 'run'> = {
  right: 'read',
  fields: ['search', 'limit', 'after', 'namespace'],
  isRoutine: true,
};

/** Stands in when no service monitors queues. Dashboards send the request `work` to every node. */
export const noWork: ServiceDefinition = {
  name: WORK_SERVICE,
  create({ clock }) {
    const run = (): WorkList => ({
      timeMs: clock.read(),
      queues: [],
      partial: false,
      total: 0,
      troubled: 0,
      next: null,
    });
    return { adminOps: { work: { ...WORK_REQUEST, run } } };
  },
};
