import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Maps } from './operations.ts';
import { transact } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'maps',
  table: tableOf(Maps),
  runs: { transact },
});
