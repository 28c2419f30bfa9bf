import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { BullPart } from './state/bull-part.ts';
import { BULL_OP } from './state/calls.ts';

/** It has no table: its only client is BullMQ, through `public.ts`. */
export const bullmq: DataType = defineDataType({
  ...callerSide,
  panel: 'lib/extensions/bullmq/panel.js',
  part: () => new BullPart(),
  // Without the last byte, which stands for the input.
  renewal: encodeValue([BULL_OP, 'extendLocks', null]).subarray(0, -1),
});
