import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { listAllQueues } from './list-command.ts';
import { Queues } from './operations.ts';
import { job, result, schedule } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'queues',
  table: tableOf(Queues),
  runs: { job, result, schedule },
  commandPages: { queues: listAllQueues },
  giveBack: Queues.giveBack,
  unseen: () => ({ unstarted: true }),
});
