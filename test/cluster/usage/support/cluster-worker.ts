/*
 * A worker of node:cluster that runs a node and its server, tells the primary how that went, and continues until it is
 * killed.
 */
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { startServer } from '../../../../lib/server.ts';

const { PEER_PORT, CLIENT_PORT, DATA_DIR } = process.env;
try {
  const node = await RaftNode.start({
    id: 1,
    cluster: [`127.0.0.1:${PEER_PORT}`],
    dataDir: DATA_DIR!,
    machine: new StackMachine(),
  });
  await startServer({ node, listen: { port: Number(CLIENT_PORT) } });
  process.send!('serves');
} catch (error) {
  process.send!((error as { code?: string }).code ?? String(error));
}
