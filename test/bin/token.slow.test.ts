import { readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { main } from '../../bin/main.ts';
import { digestOf, type Identities, readIdentities } from '../../lib/server/access/identities.ts';
import { cordwood, PROGRAM, start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

/** What the command prints, and its status. */
async function run(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const said = { out: '', err: '' };
  const { stdout, stderr } = process;
  const [out, err] = [stdout.write, stderr.write];
  stdout.write = (text: string) => (said.out += text).length > 0;
  stderr.write = (text: string) => (said.err += text).length > 0;
  try {
    return { code: await main(args), ...said };
  } finally {
    stdout.write = out;
    stderr.write = err;
  }
}

t.test('cordwood token new prints only the token on stdout, and its entry on stderr', async (t) => {
  const { code, out, err } = await run('token', 'new', 'ci', '--rights', 'read,write');
  t.equal(code, 0);
  const token = out.trim();
  t.match(token, /^cw_ci_\w+$/);
  t.notOk(err.includes(token));
  const line = err.trim().split('\n').at(-1)!;
  t.match(readIdentities(`{"users":{${line}}}`).ofToken(token), { name: 'ci', rights: 0b110 });
  const json = await run('token', 'new', 'ci', '--json');
  t.match(JSON.parse(json.out), { name: 'ci', token: /^cw_ci_/, entry: { rights: ['read'] } });
});

t.test('impossible requests are refused in one line', async (t) => {
  t.match(await run('token', 'new', 'a b'), { code: 2, out: '', err: /^cordwood: a name has .*\n$/ });
  t.match(await run('token', 'new', 'a', '--rights', 'all'), {
    code: 2,
    out: '',
    err: /permissions are metrics/,
  });
});

t.test('a second token never changes what the first one may do', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const add = (...args: string[]): ReturnType<typeof run> =>
    run('token', 'new', 'ci', ...args, '--auth', auth);
  await add('--rights', 'read,write');
  const before = readFileSync(auth, 'utf8');
  for (const change of ['--rights=read', '--namespace=default', '--role=cron', '--no-namespace-drop'])
    t.match(await add(change), { code: 2, out: /^$/, err: `${change.split('=')[0]!} would also apply` });
  t.equal(readFileSync(auth, 'utf8'), before);
  t.hasStrict(await add('--rights', 'write,read'), { code: 0, err: '' }, 'the same options may be repeated');
});

t.test('commands change the --auth file, and keep its other content', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const identities = (): Identities => readIdentities(readFileSync(auth, 'utf8'));
  const first = (await run('token', 'new', 'ci', '--rights', 'read,write', '--auth', auth)).out.trim();
  t.equal(statSync(auth).mode & 0o777, 0o600);
  t.equal(identities().anonymous.rights, 0, 'a new file admits nobody without a token');
  const edited = JSON.parse(readFileSync(auth, 'utf8')) as { users: { ci: object } };
  writeFileSync(auth, JSON.stringify({ ...edited, users: { ci: { ...edited.users.ci, connections: 7 } } }));

  const second = await run('token', 'new', 'ci', '--auth', auth);
  t.match(second, { code: 0, err: '' });
  for (const token of [first, second.out.trim()])
    t.match(identities().ofToken(token), { rights: 0b110, connections: 7 });
  t.match(await run('token', 'new', 'ci', '--auth', auth), {
    code: 2,
    out: '',
    err: /token retire ci --auth/,
  });

  t.match(await run('token', 'retire', 'ci', '--auth', auth), { code: 0, out: /older token is removed/ });
  t.equal(identities().ofToken(first), null);
  t.ok(identities().ofToken(second.out.trim()));
  t.match(await run('token', 'rights', 'anonymous', 'metrics', '--auth', auth), { code: 0 });
  t.match(await run('token', 'rights', 'ci', 'none', '--auth', auth), { code: 0, out: 'ci: no rights\n' });
  t.match(identities(), { anonymous: { rights: 1 } });
  t.match(identities().ofToken(second.out.trim()), { rights: 0, connections: 7 });

  t.match(await run('token', 'rights', 'toString', 'read', '--auth', auth), {
    code: 2,
    err: /has no "toString"/,
  });
  t.match(await run('token', 'retire', 'ci', '--auth', `${auth}.old`), { code: 2, err: /auth\.json\.old/ });
  writeFileSync(auth, '{"users":');
  t.match(await run('token', 'new', 'ci', '--auth', auth), { code: 2, out: '', err: /not JSON/ });
  t.equal(readFileSync(auth, 'utf8'), '{"users":', 'what cannot be read is not replaced');
});

t.test('a node with an unusable --auth file does not start', async (t) => {
  const args = ['start', '--id', '1', '--cluster', '127.0.0.1:1', '--port', '0', '--data', '/dev/null/none'];
  const { code, stderr } = await cordwood([...args, '--auth', '/dev/null/auth.json']);
  t.equal(code, 2);
  t.match(stderr, /cordwood: .*auth\.json does not exist/);
});

t.test('a token that is refused leaves no empty --auth file behind', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  t.match(await run('token', 'new', 'anonymous', '--auth', auth), { code: 2, out: '' });
  t.match(await run('token', 'new', 'ci', '--auth', auth), { code: 0 });
});

t.test('an --auth file that cannot grow stays usable', { skip: process.platform === 'win32' }, async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const tokens: string[] = [];
  for (let i = 0; i < 10; i++) tokens.push((await run('token', 'new', `u${i}`, '--auth', auth)).out.trim());
  const command = [process.execPath, PROGRAM, 'token', 'new', 'more', '--auth', auth];
  const { finished } = start('sh', ['-c', 'ulimit -f 1; exec "$@"', 'sh', ...command]);
  t.match(await finished, { code: 3, stdout: /^$/, stderr: /DISK_FULL/ });
  const identities = readIdentities(readFileSync(auth, 'utf8'));
  t.ok(tokens.every((token) => identities.ofToken(token) !== null));
});

t.test('roles, and arguments that a variable has left out', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const entry = (name: string): unknown =>
    (JSON.parse(readFileSync(auth, 'utf8')) as { users: Record<string, unknown> }).users[name];
  const token = (...args: string[]): Promise<unknown> => run('token', ...args, '--auth', auth);
  await token(
    'new',
    'mailer',
    '--namespace',
    'shop',
    '--role',
    'worker:mail/*',
    '--role',
    'cache:users',
    '--role',
    'cron',
  );
  const only = [{ role: 'worker', prefix: 'mail/' }, { role: 'cache', name: 'users' }, { role: 'cron' }];
  t.hasStrict(entry('mailer'), { rights: ['read', 'write'], only });
  await token('new', 'careful', '--rights', 'write', '--no-namespace-drop');
  t.hasStrict(entry('careful'), { mayDropNamespaces: false });
  for (const role of ['worker:', 'worker:*', 'wroker', 'worker:mail,producer:sms'])
    t.match(await token('new', 'x', '--role', role), { code: 2 });
  t.match(await token('namespace', 'mailer', ''), { code: 2 });
  t.match(await token('new', 'x', '--namespace', ''), { code: 2 });
  t.match(await token('namespace', 'mailer'), { code: 2, err: /no namespace was given/ });
  t.match(await token('new', 'mailer', '--namespace', 'blog'), { code: 2, err: /would also apply/ });
  t.hasStrict(entry('mailer'), { namespace: 'shop' });
  t.match(await token('new', 'idle', '--role', 'worker:a,b', '--rights', 'read'), {
    err: /the one name "a,b"[^]*--rights lacks write/,
  });
  t.match(await token('namespace', 'mailer', '--any'), { code: 2, err: /has "only"/ });
  await token('namespace', 'careful', 'shop');
  t.match(await token('namespace', 'careful', '--any'), { code: 0, err: /^(?!warning)/ });
});

t.test('the advice for a third token does not shut out a client that still has the first', async (t) => {
  const auth = path.join(testDir(t), 'auth.json');
  const add = (): ReturnType<typeof run> => run('token', 'new', 'ci', '--auth', auth);
  await add();
  const second = (await add()).out.trim();
  const { err } = await add();
  t.match(err, /once all its clients use the newer one, run "cordwood token retire/);
  const lost = /is lost, remove (sha256:\w+)/.exec(err)?.[1];
  t.ok(lost !== undefined && digestOf(second).startsWith(lost), 'it names the digest of the newer one');
});
