import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType, type Run } from '../../operations/data-type.ts';
import { Workflows } from './operations.ts';

/** Most of the client is behind these runs, and only the workflow commands need them. */
function loadedLater(name: string): Run {
  return async (...given) => (await import('./runs.ts')).RUNS[name]!(...given);
}

export const callerSide: CallerSide = defineDataType({
  name: 'workflows',
  table: tableOf(Workflows),
  runs: Object.fromEntries(Object.keys(Workflows).map((name) => [name, loadedLater(name)])),
});
