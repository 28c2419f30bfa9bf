import { type DataType, defineDataType } from '../../operations/data-type.ts';
import { callerSide } from './caller-side.ts';
import { LockPart } from './state/lock-part.ts';

export const locks: DataType<LockPart> = defineDataType({
  ...callerSide,
  part: () => new LockPart(),
  roles: {
    'stack-worker': { needs: ({ name }) => name === 'acquire' || name === 'locks', names: ['{}/workers/*'] },
  },
  examples: (url) => [`curl ${url}/v1/locks/printer           who holds a lock?`],
  panel: 'lib/data/locks/panel.js',
});
