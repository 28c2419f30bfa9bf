import { badArgument } from '../../../../protocol/errors.ts';
import type { Fields, Operation, Result as Row } from '../../../../protocol/operations/operation.ts';
import type { CommandOptions, QueryOptions } from '../../../client/options.ts';
import { call, callInSteps, type PartCalls, runSteps, unlessNotFound } from '../../../client/part-calls.ts';
import { assertKnown } from '../../../util/check-options.ts';
import { JOB_STATES, Queues } from '../operations.ts';
import type { FailureSummary, JobDetails } from './job-types.ts';

/* The calls of `JobQueue` that go through the jobs which match a filter. */

/** Retries, discards or promotes one job, those that match a filter, or all. Resolves to how many. */
export async function moveJobs(
  calls: PartCalls,
  operation: Operation,
  name: string,
  which: number | object | undefined,
  options: CommandOptions | undefined,
): Promise<number> {
  if (!isObject(which)) return callInSteps(calls, operation, { name, id: which }, options);
  const filter = checked(operation, which);
  if (Object.keys(filter).length === 0)
    throw badArgument(new TypeError(`the filter is empty; to ${operation.name} all jobs, omit the filter`));
  // `{ group: customer.id }` with an id that is undefined must not discard the jobs of all customers.
  for (const [field, value] of Object.entries(filter))
    if (value === undefined || value === null)
      throw badArgument(new TypeError(`${field} is ${String(value)} in the filter; to match any, omit it`));
  return callInSteps(calls, operation, { ...filter, name }, options);
}

export async function* findJobs<Value, Result>(
  calls: PartCalls,
  name: string,
  query: object,
  options: QueryOptions | undefined,
): AsyncGenerator<JobDetails<Value, Result>, void, undefined> {
  const filter = checked(Queues.find, query);
  if (filter['state'] !== undefined && !JOB_STATES.some((state) => state === filter['state']))
    throw badArgument(new RangeError(`the state must be one of ${JOB_STATES.join(', ')}`));
  for (let after: unknown = 0; after !== null;) {
    const page = await ask(calls, Queues.find, { ...filter, name, after }, options);
    after = page?.['next'] ?? null;
    yield* (page?.['jobs'] ?? []) as unknown as JobDetails<Value, Result>[];
  }
}

export async function reasonsOf(
  calls: PartCalls,
  name: string,
  filter: object,
  options: QueryOptions | undefined,
): Promise<FailureSummary> {
  const summary = await ask(calls, Queues.reasons, { ...checked(Queues.reasons, filter), name }, options);
  return (summary ?? { reasons: [], otherJobs: 0 }) as unknown as FailureSummary;
}

/** Without this check, a group that is undefined would pause the whole queue. */
export function groupName(group: unknown): string {
  if (typeof group === 'string') return group;
  throw badArgument(new TypeError('the name of a group must be a string'));
}

/** Resolves to undefined if there is no such queue. */
async function ask(
  calls: PartCalls,
  operation: Operation,
  fields: Fields,
  options: QueryOptions | undefined,
): Promise<Row | undefined> {
  const send = (step: Operation, given: Fields): Promise<Row> => call(calls, step, given, options);
  return (await runSteps(operation, fields, {}, send).catch(unlessNotFound)) ?? undefined;
}

function checked({ takes }: Operation, filter: object): Fields {
  if (!isObject(filter))
    throw badArgument(new TypeError('a filter must be an object, such as { group: "a" }'));
  const names = takes
    .map(({ name }) => name)
    .filter((name) => !['name', 'id', 'after', 'limit'].includes(name));
  assertKnown(filter, names);
  return filter as Fields;
}

function isObject(given: unknown): given is object {
  return typeof given === 'object' && given !== null;
}
