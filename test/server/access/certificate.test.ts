// @shares-process
import t from '../../support/tap.ts';
import { Access } from '../../../lib/server/access/access.ts';
import { AuthFile } from './support/auth-file.ts';

t.test('a certificate gives the rights of its name, until a login with a token', async (t) => {
  const file = new AuthFile(t);
  file.add('ci', ['write']);
  const token = file.add('ops', ['admin']);
  file.write();
  const access = await Access.open(file.path, { settleMs: 1 });
  t.teardown(() => access.close());
  const auth = access.admit({ address: '10.0.0.1', isEncrypted: true, certificateUser: 'ci' });
  t.match(auth.actor, { name: 'ci', via: 'certificate', tls: true });
  t.ok(auth.may('write'));
  t.notOk(auth.needsLogin);
  auth.logIn(token);
  t.match(auth.actor, { name: 'ops', via: 'token' });
  t.notOk(auth.may('write'));
  auth.logOut();
  t.equal(auth.caller.name, 'ci', 'the next HTTP request without a token');

  const stranger = access.admit({ address: '10.0.0.1', isEncrypted: true, certificateUser: 'stranger' });
  t.equal(stranger.caller.name, 'anonymous');

  const events: string[] = [];
  auth.events = { onChange: () => events.push('change'), onRevoked: () => events.push('revoked') };
  delete file.users['ci'];
  file.write();
  await access.reload();
  t.strictSame(events, ['revoked']);
  t.equal(auth.caller.name, 'anonymous');
  auth.close();
  stranger.close();
});

t.test('connections with certificates are limited by name', async (t) => {
  const file = new AuthFile(t);
  const token = file.add('ci', ['write'], 1);
  file.write();
  const access = await Access.open(file.path);
  t.teardown(() => access.close());
  const origin = { address: '10.0.0.1', isEncrypted: true, certificateUser: 'ci' };
  const first = access.admit(origin);
  const second = access.admit(origin);
  t.strictSame([first.caller.name, second.caller.name], ['ci', 'anonymous']);
  t.throws(() => second.logIn(token), { code: 'BUSY' });
  first.close();
  t.ok(second.logIn(token));
  second.close();
  t.equal(access.admit(origin).caller.name, 'ci', 'every place is free again');
});
