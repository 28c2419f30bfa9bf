/** A program that embeds a node with the machine `items`. It takes the options of `cordwood start` that `Subject` gives. */
import { parseArgs } from 'node:util';
import { RaftNode } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { items } from './items.ts';

const text = { type: 'string', default: '' } as const;
const { values } = parseArgs({
  options: {
    id: text,
    cluster: text,
    port: text,
    data: text,
    'max-memory-mb': text,
    join: { type: 'boolean' },
  },
});
const node = await RaftNode.start({
  id: Number(values.id),
  cluster: values.cluster.split(','),
  dataDir: values.data,
  join: values.join === true,
  maxMemoryBytes: Number(values['max-memory-mb']) * 2 ** 20,
  machine: items.machine(),
});
const server = await startServer({ node, listen: { host: '127.0.0.1', port: Number(values.port) } });
const stop = async (): Promise<void> => {
  await server.close();
  await node.close();
  process.exit();
};
process.once('SIGTERM', () => void stop()).once('disconnect', () => void stop());
process.send!({ type: 'ready' });
