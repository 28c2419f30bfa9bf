// A worker: two million numbers in one push, by way of a server in a heap of its own.
import { parentPort } from 'node:worker_threads';
import { startServer } from '../../../lib/server.ts';
import { FakeNode } from './fake-node.ts';
import { ask } from './http.ts';

const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
const body = `{"values":[${'1,'.repeat(1_999_999)}1]}`;
const answer = await ask(server.port, '/v1/stacks/numbers/push', { body });
await server.close();
parentPort!.postMessage(answer.text);
