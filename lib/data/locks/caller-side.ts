import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Locks } from './operations.ts';
import { acquire, holders } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'locks',
  table: tableOf(Locks),
  runs: { acquire, holders },
});
