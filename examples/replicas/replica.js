// One file for every replica: run `node replica.js` in three terminals, or deploy it with a file of this folder.
import { createServer } from 'node:http';
import { Client, RaftNode } from 'cordwood';

const { CLUSTER, DATA_DIR = 'data', PEER_LISTEN, HOST = '127.0.0.1', PORT = 0 } = process.env;
const where = CLUSTER === undefined ? { voters: 3 } : { cluster: CLUSTER.split(',') };
const log = (_, message) => console.error(message);
const logger = { debug() {}, info: log, warn: log, error: log };

const node = await RaftNode.start({
  autopilot: true,
  ...where,
  clusterName: process.env.CLUSTER_NAME ?? 'replicas', // another one for each stage
  dataDir: DATA_DIR,
  peerListen: PEER_LISTEN,
  trustedNetwork: process.env.TRUSTED_NETWORK === 'true', // only the replicas can reach the peer port
  logger,
});
node.onFailure(() => process.exit(1));
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => server.close(() => node.close().then(() => process.exit(0))));

const visits = Client.local(node).counter('visits');
const server = createServer(async ({ url }, response) => {
  try {
    response.end(
      `${url === '/ready' ? await node.ready({ timeoutMs: 1000 }).then(() => 'ready') : await visits.add()}\n`,
    );
  } catch (error) {
    response.writeHead(503).end(`${error.message}\n`);
  }
});
// Without a host, Node listens at `::`, or at 0.0.0.0 where there is no IPv6.
server.listen(PORT, HOST === '::' ? undefined : HOST, () =>
  console.log(
    `node ${node.id} serves http://${HOST === '::' ? 'localhost' : HOST}:${server.address().port}/`,
  ),
);
