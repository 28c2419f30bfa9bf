import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { TransactionPart } from './state/transaction-part.ts';

export const transactions: DataType<TransactionPart> = defineDataType({
  ...callerSide,
  part: () => new TransactionPart(),
});
