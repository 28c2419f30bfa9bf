import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask } from '../support/http.ts';

t.test('HTTP is served later if its files could not be read at first', async (t) => {
  const { readFile } = files;
  const replace = (read: unknown): void => {
    files.readFile = read as typeof readFile;
    syncBuiltinESMExports();
  };
  t.teardown(() => replace(readFile));
  replace((...args: Parameters<typeof readFile>) =>
    typeof args[0] === 'string' && args[0].endsWith('.html')
      ? Promise.reject(new Error('EMFILE'))
      : readFile(...args),
  );
  await using server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
  await t.rejects(ask(server.port, '/healthz'));
  replace(readFile);
  t.equal((await ask(server.port, '/healthz')).status, 200);
});
