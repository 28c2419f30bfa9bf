import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { describeCrdts } from './metrics.ts';
import { crdtService } from './service/crdt-service.ts';

/** CRDTs, which the API calls merged data. They are kept beside the machine, so they have no part. */
export const crdts: DataType = defineDataType({
  ...callerSide,
  service: crdtService,
  insteadOfRedis: { 'merged insert': /^sadd$/ },
  metrics: describeCrdts,
});
