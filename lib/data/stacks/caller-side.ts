import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Stacks } from './operations.ts';
import { range } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'stacks',
  table: tableOf(Stacks),
  runs: { range },
  giveBack: Stacks.push,
});
