import fs from 'node:fs';
import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { ask } from '../support/http.ts';
import { startOnFiles } from '../../support/cluster/one-node.ts';

t.test('a server needs no file of the package once it has started', async (t) => {
  const node = await startOnFiles(t);
  await using server = await startServer({ node, listen: { port: 0 } });
  const refuse = (): never => {
    throw new Error('EMFILE');
  };
  const [readFile, readFileSync] = [files.readFile, fs.readFileSync];
  files.readFile = fs.readFileSync = refuse;
  syncBuiltinESMExports();
  const answers = await Promise.allSettled(['/healthz', '/metrics'].map((path) => ask(server.port, path)));
  [files.readFile, fs.readFileSync] = [readFile, readFileSync];
  syncBuiltinESMExports();
  for (const answer of answers) t.match(answer, { value: { status: 200 } });
});
