import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Counters } from './operations.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'counters',
  table: tableOf(Counters),
});
