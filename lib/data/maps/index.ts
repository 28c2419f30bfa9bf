import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { locks } from '../locks/index.ts';
import { callerSide } from './caller-side.ts';
import { MapPart } from './state/map-part.ts';

export const maps: DataType<MapPart> = defineDataType({
  ...callerSide,
  part: (partOf) => new MapPart({ locks: partOf(locks) }),
  // For the helpers in `lib/data/web` and for workflows, which keep their data in maps.
  roles: {
    cache: { needs: () => true, names: ['cache:{}', 'cache:{}/loading'] },
    topic: { needs: () => true, names: ['topic:{}'] },
    'rate-limiter': { needs: () => true, names: ['limit:{}'] },
    workflow: { needs: () => true, names: ['workflow:{}'] },
  },
  examples: (url) => [
    `curl ${url}/v1/maps/users/ann -T -      put stdin into a map`,
    `curl ${url}/v1/maps/users/ann           get it`,
    `curl -N "${url}/v1/maps/users?watch"    follow the changes`,
  ],
  insteadOfRedis: {
    'map put': /^(m?set(nx|ex)?|hm?set(nx)?)$/,
    'map get': /^(m?get|hm?get)$/,
    'map delete': /^hdel$/,
    'map list': /^(hscan|hgetall|hkeys)$/,
  },
  panel: 'lib/data/maps/panel.js',
});
