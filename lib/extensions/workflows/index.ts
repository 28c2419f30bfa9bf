import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { describeWorkflows, workflowFindings } from './health.ts';
import { RUNS } from './runs.ts';

/** It has no part: workflows are client code on maps, queues and transactions, whose roles include them. */
export const workflows: DataType = defineDataType({
  ...callerSide,
  // A server loads them at its start.
  runs: RUNS,
  service: workflowFindings,
  metrics: describeWorkflows,
  panel: 'lib/extensions/workflows/panel.js',
});
