import { tableOf } from '../../../protocol/operations/operation.ts';
import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { describeWorkflows, workflowFindings } from './health.ts';
import { Workflows } from './operations.ts';
import { RUNS } from './runs.ts';

/** It has no part: workflows are client code on maps, queues and transactions, whose roles include them. */
export const workflows: DataType = defineDataType({
  name: 'workflows',
  table: tableOf(Workflows),
  runs: RUNS,
  service: workflowFindings,
  metrics: describeWorkflows,
  panel: 'lib/extensions/workflows/panel.js',
});
