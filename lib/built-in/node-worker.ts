/** The program of the worker thread that `RaftNode.start({ thread: true })` starts. */
import { workerData } from 'node:worker_threads';
import type { ReplicaOptions } from '../node/optional/replicas/replica-options.ts';
import type { ServerOptions } from '../server/server-options.ts';
import { RaftNode } from './node.ts';
import { hostNode } from './thread/node-host.ts';
import type { NodeThreadData } from './thread/sides.ts';

hostNode(workerData as NodeThreadData, {
  startNode: (options) => RaftNode.start(options as ReplicaOptions),
  startServer: async (options) => (await import('./server.ts')).startServer(options as ServerOptions),
});
