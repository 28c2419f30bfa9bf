import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Transactions } from './operations.ts';
import { commit } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'transactions',
  table: tableOf(Transactions),
  runs: { commit },
});
