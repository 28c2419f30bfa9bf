import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { describeWorkflows, workflowFindings } from './health.ts';
import { RUNS } from './runs.ts';

/**
 * This data type has no part in the state machine: workflows are client code on maps, queues and
 * transactions, whose roles include them.
 */
export const workflows: DataType = defineDataType({
  ...callerSide,
  // Replaces the lazy runs of `callerSide`, so that a server loads them at startup.
  runs: RUNS,
  service: workflowFindings,
  metrics: describeWorkflows,
  panel: 'lib/extensions/workflows/panel.js',
});
