// A worker that calls `process.exit` right after its last value.
import { Client } from '../../../../lib/client.ts';
import { KINDS } from './kinds.ts';

const [kindName, name, address] = process.argv.slice(2) as [string, string, string];
const client = await Client.connect({ addresses: [address], connectTimeoutMs: 60_000 });
const handle = (value: unknown): void => {
  if (value === 'last') setImmediate(() => process.exit());
};
await KINDS.find((kind) => kind.name === kindName)!.work(client, name, handle, { concurrency: 10 });
