// @shares-process
import { chmodSync, existsSync } from 'node:fs';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { FakeNode } from '../support/fake-node.ts';
import { AuthFile } from './support/auth-file.ts';

const WITH_MODES = { skip: process.platform === 'win32' };

t.test('the log warns of an --auth file that every user can read', WITH_MODES, async (t) => {
  const file = new AuthFile(t);
  file.add('ci', ['read']);
  file.write();
  for (const mode of [0o600, 0o644]) {
    chmodSync(file.path, mode);
    const warnings: string[] = [];
    const ignore = (): void => {};
    const logger = {
      debug: ignore,
      info: ignore,
      warn: (_: object, message: string) => void warnings.push(message),
      error: ignore,
    };
    const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: file.path, logger });
    await server.close();
    t.equal(warnings.filter((text) => text.endsWith('chmod o-r')).length, mode === 0o644 ? 1 : 0);
  }
});

t.test(
  'the finding about such a file ends with a private one, and with the server',
  WITH_MODES,
  async (t) => {
    const [node] = (await NodeCluster.start(t, 1)).nodes;
    const isFound = (): boolean =>
      node!.explain().findings.some(({ message }) => message.includes('chmod o-r'));
    const file = new AuthFile(t);
    const write = (name: string, mode: number): void => {
      file.add(name, ['read']);
      file.write();
      chmodSync(file.path, mode);
    };
    write('a', 0o644);
    const server = await startServer({ node: node!, listen: { port: 0 }, auth: file.path });
    t.ok(isFound());
    write('b', 0o600);
    await server.reload();
    t.notOk(isFound());
    write('c', 0o644);
    await server.reload();
    t.ok(isFound());
    await server.close();
    t.notOk(isFound());
  },
);

t.test('a server that refuses its --auth file leaves no audit log open', async (t) => {
  const { path: auth } = new AuthFile(t);
  const audit = `${auth}.audit`;
  const options = { node: new FakeNode(), listen: { port: 0 }, audit };
  await t.rejects(startServer({ ...options, auth }), { code: 'BAD_OPTION' });
  // By the end of a second server, the first one's line would have been written.
  await (await startServer({ ...options, audit: `${audit}2` })).close();
  t.notOk(existsSync(audit));
});
