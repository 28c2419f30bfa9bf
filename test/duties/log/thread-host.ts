// Runs the contract for `ThreadLogStore` on real files: node thread-host.ts DIRECTORY [DUTY]
// It writes its claims to DIRECTORY/claims, so that they appear in a trace among the store's system calls.
import { once } from 'node:events';
import { openSync, writeSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { DirectAckSocket } from '../../../lib/log/thread/direct-ack-socket.ts';
import { openLogStore } from '../../../lib/log/thread/thread-log-store.ts';
import { logContract } from './contract.ts';
import { realDiskCases } from './real-disk.ts';
import { SIZES, type StoreHost, StoreUser } from './store-user.ts';
import { until } from '../../support/until.ts';

const [directory, only] = process.argv.slice(2);
const claims = openSync(`${directory}/claims`, 'w');
const server = createServer((socket) => socket.resume().unref()).listen(0, '127.0.0.1');
await once(server, 'listening');

async function newChannel(): Promise<DirectAckSocket> {
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  await once(socket, 'connect');
  return DirectAckSocket.of(socket.unref())!;
}

const channels = { lent: await newChannel(), reclaimed: await newChannel() };
channels.lent.lend();
channels.reclaimed.lend();
channels.reclaimed.reclaim();
server.unref();

for (const [number, { duty, name, run }] of [...logContract, ...realDiskCases].entries()) {
  if (only !== undefined && duty !== only) continue;
  const path = `${directory}/${number}`;
  writeSync(
    claims,
    JSON.stringify({ name: `${duty}: ${name}`, path, sockets: Object.values(channels).map(({ fd }) => fd) }),
  );
  const host: StoreHost = {
    disk: new NodeDisk(),
    path,
    channels,
    open: (events) => openLogStore({ directory: { path, owner: 0 }, events, sizes: SIZES }),
    claim: (list) => writeSync(claims, JSON.stringify(list)),
    until,
  };
  await StoreUser.run(host, run);
}
