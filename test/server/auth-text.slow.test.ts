import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';
import { run } from '../bin/support/run-command.ts';
import { testDir } from '../support/test-dir.ts';
import { FakeNode } from './support/fake-node.ts';

t.test('an auth file in a code page is refused, and not read as another prefix', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const text = '{"anonymous":\n{"rights":["read"],"only":[{"kind":"maps","prefix":"münchen/"}]}}';
  const refusal = /line 2 of .*auth\.json is not UTF-8/;
  const start = () => startServer({ node: new FakeNode(), listen: { port: 0 }, auth });
  writeFileSync(auth, text, { encoding: 'latin1', mode: 0o600 });
  await t.rejects(start(), { code: 'BAD_OPTION', message: refusal });
  t.match(await run(['token', 'new', 'app', '--auth', auth]), { code: 2, stderr: refusal });
  t.equal(readFileSync(auth, 'latin1'), text);
  writeFileSync(auth, `\ufeff${text}`, 'utf16le');
  await t.resolves(start().then((server) => server.close()));
});
