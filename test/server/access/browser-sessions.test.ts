// @shares-process
import t from '../../support/tap.ts';
import { BrowserSessions, SESSION_MS } from '../../../lib/server/access/browser-sessions.ts';
import type { Caller } from '../../../lib/server/access/caller.ts';
import { everybody } from '../../../lib/server/access/identities.ts';

const caller = (name: string): Caller => ({ ...everybody.anonymous, name, via: 'token' });

t.test('a session ends after its time', async (t) => {
  let now = 0;
  const sessions = new BrowserSessions(() => now);
  const secret = sessions.open(caller('ann'));
  t.equal(sessions.callerOf(secret)?.name, 'ann');
  t.equal(sessions.callerOf(`${secret}x`), null);
  now = SESSION_MS - 1;
  t.equal(sessions.callerOf(secret)?.name, 'ann', 'and not before');
  now = SESSION_MS;
  t.equal(sessions.callerOf(secret), null);
});

t.test('sessions cannot fill the memory, and no user can end the sessions of another', async (t) => {
  const sessions = new BrowserSessions();
  const other = sessions.open(caller('ann'));
  const secrets = Array.from({ length: 60 }, () => sessions.open(caller('bob')));
  const open = secrets.filter((secret) => sessions.callerOf(secret) !== null);
  t.strictSame(open, secrets.slice(10), 'the oldest have ended');
  t.equal(sessions.callerOf(other)?.name, 'ann');
});
