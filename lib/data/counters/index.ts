import { tableOf } from '../../../protocol/operations/operation.ts';
import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { Counters } from './operations.ts';
import { CounterPart } from './state/counter-part.ts';

export const counters: DataType<CounterPart> = defineDataType({
  name: 'counters',
  table: tableOf(Counters),
  part: () => new CounterPart(),
  roles: { 'rate-limiter': { needs: () => true, names: ['limit:{}/*', 'limit:{}@*'] } },
  examples: (url) => [`curl -X POST ${url}/v1/counters/visits    add 1 to a counter`],
  insteadOfRedis: { 'counter add': /^(h?(in|de)cr(by)?)$/ },
  panel: 'lib/data/counters/panel.js',
});
