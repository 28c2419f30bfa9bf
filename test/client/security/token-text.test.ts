// @shares-process
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { tokenSource } from '../../../lib/client/security/token-source.ts';
import { savedText } from '../../support/saved-text.ts';
import { testDir } from '../../support/test-dir.ts';

const TOKEN = 'cw_app_0123456789abcdef';

t.test('a token is the same however its file was saved', async (t) => {
  const file = path.join(testDir(t), 'app.token');
  for (const [way, save] of Object.entries({ ...savedText, quotes: (text: string) => `"${text}"` })) {
    writeFileSync(file, save(`${TOKEN}\n`));
    t.equal(await tokenSource(undefined, file)!(), TOKEN, way);
  }
  t.equal(await tokenSource(`'${TOKEN}'`, undefined)!(), TOKEN, 'as a variable');
});

t.test('what is no token is refused, and not shown', async (t) => {
  const file = path.join(testDir(t), 'app.token');
  for (const text of ['', '""', `Bearer ${TOKEN}`, `${TOKEN}\n${TOKEN}`]) {
    writeFileSync(file, text);
    await t.rejects(tokenSource(undefined, file)!(), {
      code: 'BAD_OPTION',
      message: /^(?!.*cw_app).*one token/,
    });
  }
});
