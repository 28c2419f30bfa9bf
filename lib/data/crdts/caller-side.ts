import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Merged } from './operations.ts';
import { drop, send } from './runs.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'crdts',
  table: tableOf(Merged),
  runs: { dropCounter: drop('counter'), dropSet: drop('set'), dropMap: drop('map') },
  send,
});
