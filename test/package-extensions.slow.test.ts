// The built package bundles msgpack, but must share its ExtData class with the program.
import { Workplace } from './docs/support/workplace.ts';
import t from './support/tap.ts';

const PROGRAM = `import { ExtData } from '@msgpack/msgpack';
import { builtInMachine, collection, defineMachine } from 'cordwood';
import { startTestNode } from 'cordwood/testing';
const part = defineMachine({
  name: 'ids',
  collections: { ids: collection() },
  commands: { put: ({ ids }, id) => (ids.set('k', id), ids.get('k') instanceof ExtData && new ExtData(3, id.data)) },
});
const { client, close } = await startTestNode({ machine: builtInMachine({ parts: [part] }) });
const id = new ExtData(2, Uint8Array.of(7));
await client.map('m').put('k', { id });
for (const read of [(await client.map('m').get('k')).id, await client.send(['put', id])])
  console.log(read instanceof ExtData, read.type, ...read.data);
await close();`;

t.test('an extension keeps its class in a map and in a defined machine', async (t) => {
  const place = await Workplace.open(t);
  place.install('@msgpack');
  const { stdout, stderr } = await place.module(PROGRAM);
  t.equal(stdout, 'true 2 7\ntrue 3 7\n', stderr);
});
