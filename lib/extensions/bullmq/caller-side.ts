import { type CallerSide, defineDataType } from '../../operations/data-type.ts';

export const callerSide: CallerSide = defineDataType({ name: 'bullmq' });
