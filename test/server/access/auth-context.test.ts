// @shares-process
import { getEventListeners } from 'node:events';
import t from '../../support/tap.ts';
import { Access } from '../../../lib/server/access/access.ts';
import { AuthFile } from './support/auth-file.ts';

const ORIGIN = { address: '127.0.0.1', isEncrypted: false, certificateUser: null };

t.test('a login after the end of its connection does not count for the limit of its name', async (t) => {
  const file = new AuthFile(t);
  const token = file.add('few', ['read'], 1);
  file.write();
  const access = await Access.open(file.path);
  t.teardown(() => access.close());
  const gone = access.admit(ORIGIN);
  gone.close();
  t.equal(gone.logIn(token), true);
  gone.logOut();
  gone.logIn(token);

  const first = access.admit(ORIGIN);
  t.equal(first.logIn(token), true, 'the only place is free');
  t.throws(() => access.admit(ORIGIN).logIn(token), { code: 'BUSY' });
  first.close();
  t.equal(access.admit(ORIGIN).logIn(token), true);
});

t.test('after the end of a connection, no listener for its rights is left', async (t) => {
  const file = new AuthFile(t);
  file.write();
  const access = await Access.open(file.path);
  t.teardown(() => access.close());
  const auth = access.admit(ORIGIN);
  const signal = auth.lossOf('read').late;
  t.equal(getEventListeners(signal, 'abort').length, 1);
  auth.close();
  t.equal(getEventListeners(signal, 'abort').length, 0);
  t.equal(getEventListeners(auth.lossOf('read').late, 'abort').length, 0, 'nor for a request that continues');
});

t.test('a connection remembers a token only as long as the file stays the same', async (t) => {
  const file = new AuthFile(t);
  const [first, second] = [file.add('first', ['read']), file.add('second', ['write'])];
  file.write();
  const access = await Access.open(file.path, { settleMs: 1 });
  t.teardown(() => access.close());
  const auth = access.admit(ORIGIN);
  const nameWith = (token: string): string | null => {
    auth.logOut();
    return auth.logIn(token) ? auth.caller.name : null;
  };
  // As a proxy does that sends the requests of several clients on one connection.
  for (const token of [first, first, second, first]) t.equal(nameWith(token), token.split('_')[1]);
  t.equal(nameWith(`${first.slice(0, -1)}_`), null);
  t.equal(nameWith(first.slice(0, -1)), null);
  t.equal(nameWith(first), 'first');

  file.users['first']!.rights = ['write'];
  file.write();
  await access.reload();
  t.equal(nameWith(first), 'first');
  t.ok(auth.may('write') && !auth.may('read'), 'its new rights count');
  delete file.users['first'];
  file.write();
  await access.reload();
  t.equal(nameWith(first), null);
});
