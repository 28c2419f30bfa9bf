import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { CounterPart } from './state/counter-part.ts';

export const counters: DataType<CounterPart> = defineDataType({
  ...callerSide,
  part: () => new CounterPart(),
  roles: { 'rate-limiter': { needs: () => true, names: ['limit:{}/*', 'limit:{}@*'] } },
  examples: (url) => [`curl -X POST ${url}/v1/counters/visits    add 1 to a counter`],
  insteadOfRedis: { 'counter add': /^(h?(in|de)cr(by)?)$/ },
  panel: 'lib/data/counters/panel.js',
});
