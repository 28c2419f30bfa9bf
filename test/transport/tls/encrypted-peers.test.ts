// @shares-process
import t from '../../support/tap.ts';
import { Lane } from '../../../protocol/constants.ts';
import { frame, joined, pair } from '../support/transport-pair.ts';
import { TestAuthority } from '../support/peer-certificates.ts';

const authority = new TestAuthority();

t.test('all lanes carry frames over TLS, including large ones', async (t) => {
  const [one, two] = await joined(
    t,
    { tls: authority.options(authority.node(1)) },
    { tls: authority.options(authority.node(2)) },
  );
  const large = 'x'.repeat(900_000);
  for (const lane of [Lane.control, Lane.data, Lane.bulk]) {
    t.ok(one.transport.send(2, lane, [frame('small')]));
    t.ok(one.transport.send(2, lane, [frame(large)]));
    one.transport.flush();
  }
  await two.events.until(() => two.events.of('frame').length === 6);
  for (const lane of [Lane.control, Lane.data, Lane.bulk]) {
    const got = two.events.of('frame').filter((e) => e.lane === lane);
    t.ok(got[0]!.detail === 'small' && got[1]!.detail === large, `lane ${lane}`);
  }
  t.equal(
    one.transport.ackChannel!(2)!.shared,
    undefined,
    'the log thread cannot write to an encrypted connection',
  );
  t.notOk(one.transport.isPlain?.(2));
  t.strictSame([...one.events.of('rejected'), ...two.events.of('rejected')], []);
});

t.test('nodes that may use both kinds of connection encrypt as soon as both can', async (t) => {
  const [one, two] = await joined(
    t,
    { tls: authority.options(authority.node(1), 'allow') },
    { tls: authority.options(authority.node(2), 'require') },
  );
  t.notOk(one.transport.isPlain?.(2));
  t.notOk(two.transport.isPlain?.(1));
  t.strictSame([...one.events.of('rejected'), ...two.events.of('rejected')], []);
});

t.test('a node with a certificate works with one that has none, and knows it', async (t) => {
  const [one, two] = await joined(t, { tls: authority.options(authority.node(1), 'allow') });
  t.ok(one.transport.isPlain?.(2));
  t.notOk(two.transport.isPlain?.(1));
  one.transport.send(2, Lane.data, [frame('plain')]);
  one.transport.flush();
  await two.events.until(() => two.events.of('frame').length === 1);
  two.transport.send(1, Lane.data, [frame('plain too')]);
  two.transport.flush();
  await one.events.until(() => one.events.of('frame').length === 1);
  t.strictSame([...one.events.of('rejected'), ...two.events.of('rejected')], []);
});

t.test('connections between loopback addresses are encrypted only on request', async (t) => {
  const tls = (id: number): object => ({
    tls: { ...authority.options(authority.node(id)), loopback: false },
  });
  const [one, two] = await joined(t, tls(1), tls(2));
  // On Windows, sockets have no file descriptor that the log could write to.
  if (process.platform !== 'win32') t.ok(one.transport.ackChannel?.(2)?.shared);
  t.notOk(one.transport.isPlain?.(2), 'that is no fault');
  t.strictSame([...one.events.of('rejected'), ...two.events.of('rejected')], []);
});

t.test('if only one node has a certificate and requires TLS, both operators learn what to do', async (t) => {
  const [one, two] = await pair(t, { tls: authority.options(authority.node(1)) });
  await one.events.until(() => one.events.of('rejected').length >= 2);
  await two.events.until(() => two.events.of('rejected').length >= 2);
  t.match(
    one.events.of('rejected').map(({ detail }) => detail),
    [/--certs/, /--certs/],
  );
  t.match(
    two.events.of('rejected').map(({ detail }) => detail),
    [/--certs/, /--certs/],
  );
  t.equal(one.events.of('up').length + two.events.of('up').length, 0);
});
