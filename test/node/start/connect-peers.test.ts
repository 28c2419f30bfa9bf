// @shares-process
import { once } from 'node:events';
import { createServer } from 'node:net';
import t from '../../support/tap.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import type { Logger } from '../../../lib/util/logger.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

/** What a node says while it starts. */
async function linesOf(dataDir: string): Promise<string[]> {
  const lines: string[] = [];
  const note = (_: object, message: string): number => lines.push(message);
  const logger: Logger = { debug: note, info: note, warn: note, error: note };
  const [port] = await freePorts(1);
  const node = await RaftNode.start({
    id: 1,
    cluster: [`127.0.0.1:${port}`],
    dataDir,
    machine: new StackMachine(),
    logger,
  });
  await node.close();
  return lines;
}

t.test('a node reports that its runtime cannot read all connections into one buffer', async (t) => {
  const slower = (line: string): boolean => line.startsWith('connections are read in a slower way');
  t.notOk((await linesOf(testDir(t))).some(slower), 'this version of Node is known inside');

  // As on a runtime whose connections have no such method.
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  let owner = (server as unknown as { _handle: object })._handle;
  server.close();
  while (!Object.hasOwn(owner, 'useUserBuffer')) owner = Object.getPrototypeOf(owner) as object;
  const original = Object.getOwnPropertyDescriptor(owner, 'useUserBuffer')!;
  Object.defineProperty(owner, 'useUserBuffer', { ...original, value: undefined });
  t.teardown(() => Object.defineProperty(owner, 'useUserBuffer', original));
  t.equal((await linesOf(testDir(t))).filter(slower).length, 1);
});
