import type { Fields } from '../../../protocol/operations/operation.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import { operationRoutes } from '../../server/routes/operation-routes.ts';
import type { FactReader, Present } from '../../server/routes/seen-facts.ts';
import { QueueLevel } from './levels.ts';
import type { ReasonRow } from './on-call-runs.ts';
import { Queues } from './operations.ts';

export function routes(): Route[] {
  return operationRoutes(Queues, {
    cancel: { present: async (fields, reader) => ({ facts: (await presentJob(fields, reader)).facts }) },
    discard: { present: (fields, reader) => ('id' in fields ? presentJob : presentFailures)(fields, reader) },
    retry: { present: presentFailures },
    drop: {
      present: async ({ name }, { read }) => {
        const { waiting, delayed, taken, failed } = await read(Queues.info, { name });
        return {
          facts: { jobs: ([waiting, delayed, taken, failed] as number[]).reduce((a, b) => a + b), failed },
        };
      },
    },
  });
}

const hasLimits = ({ level }: FactReader): boolean => level('queue') >= QueueLevel.conditions;

async function presentJob({ name, id }: Fields, reader: FactReader): Promise<Present> {
  const { state } = id === undefined ? { state: null } : await reader.read(Queues.job, { name, id });
  return { facts: { state }, limits: hasLimits(reader) ? { ifState: state } : undefined };
}

/** A job can join the failed ones only with a later time, so their number and the latest time identify them. */
async function presentFailures({ name, id, group, pattern }: Fields, reader: FactReader): Promise<Present> {
  if (id !== undefined) return { facts: {} };
  const summary = await reader.read(Queues.reasons, { name, group });
  const rows = (summary['reasons'] as ReasonRow[]).filter((row) => (pattern ?? row.pattern) === row.pattern);
  const others = pattern === undefined ? (summary['otherJobs'] as number) : 0;
  const lastFailedMs = Math.max(0, ...rows.map((row) => row.lastFailedMs));
  return {
    facts: { jobs: rows.reduce((sum, { jobs }) => sum + jobs, others), lastFailedMs },
    limits: hasLimits(reader) ? { failedUntilMs: lastFailedMs } : undefined,
  };
}
