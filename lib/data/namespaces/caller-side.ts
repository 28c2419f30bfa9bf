import { tableOf } from '../../../protocol/operations/operation.ts';
import { type CallerSide, defineDataType } from '../../operations/data-type.ts';
import { Namespaces } from './operations.ts';

export const callerSide: CallerSide = defineDataType({
  name: 'namespaces',
  table: tableOf(Namespaces),
});
