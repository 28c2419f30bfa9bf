// @shares-process
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Access } from '../../../lib/server/access/access.ts';
import { mayDo } from '../../../lib/server/access/caller.ts';
import { digestOf, newToken, readIdentities } from '../../../lib/server/access/identities.ts';
import { isWriteKind } from '../../../protocol/client/client-codec.ts';
import { Kind, RightsOfKind } from '../../../protocol/constants.ts';
import { savedText } from '../../support/saved-text.ts';
import { testDir } from '../../support/test-dir.ts';

const ci = newToken('ci');
const ciNext = newToken('ci');
const file = (content: unknown): string => JSON.stringify(content);

t.test('a token or a certificate identifies a name and its rights', async (t) => {
  const users = { ci: { tokens: [ci.digest, ciNext.digest], rights: ['read', 'write'], connections: 3 } };
  const identities = readIdentities(file({ users, anonymous: { rights: ['metrics'] } }));
  for (const { token } of [ci, ciNext]) {
    const caller = identities.ofToken(token)!;
    t.match(caller, { name: 'ci', via: 'token', connections: 3 });
    t.ok(mayDo(caller, 'write'));
    t.notOk(mayDo(caller, 'admin'));
  }
  t.match(identities.ofCertificate('ci'), { name: 'ci', via: 'certificate' });
  t.equal(identities.ofCertificate('other'), null);
  t.equal(identities.ofToken(`${ci.token}0`), null);
  t.ok(mayDo(identities.anonymous, 'metrics'));
  t.notOk(mayDo(identities.anonymous, 'read'));
  t.ok(mayDo(identities.anonymous, null));
});

t.test('a file is the same in whichever encoding it was saved', async (t) => {
  const text = file({ users: { ci: { tokens: [ci.digest], rights: ['read'] } } });
  const auth = path.join(testDir(t), 'auth.json');
  for (const [way, save] of Object.entries(savedText)) {
    writeFileSync(auth, save(text));
    const access = await Access.open(auth);
    t.equal(access.identities.ofToken(ci.token)?.name, 'ci', way);
    await access.close();
  }
});

t.test('a secret that was not generated is not a token, even if its digest is in the file', async (t) => {
  for (const weak of ['secret', 'cw_ci_secret', '']) {
    const users = { ci: { tokens: [digestOf(weak)], rights: ['read'] } };
    t.equal(readIdentities(file({ users })).ofToken(weak), null);
  }
});

t.test('a caller stays known as long as its token or name is in the file', async (t) => {
  const before = readIdentities(file({ users: { ci: { tokens: [ci.digest], rights: ['read'] } } }));
  const [byToken, byCertificate] = [before.ofToken(ci.token)!, before.ofCertificate('ci')!];
  const users = { ci: { tokens: [ciNext.digest], rights: ['write'] } };
  const after = readIdentities(file({ users, anonymous: { rights: ['read'] } }));
  t.equal(after.renew(byToken), null);
  t.ok(mayDo(after.renew(byCertificate)!, 'write'));
  t.notOk(mayDo(after.renew(byCertificate)!, 'read'));
  t.ok(mayDo(after.renew(before.anonymous)!, 'read'));
});

t.test('one right decides about each kind of frame, and it is the same for all writes', async (t) => {
  for (const [name, rights] of Object.entries(RightsOfKind)) {
    if (isWriteKind(Kind[name as keyof typeof Kind])) t.strictSame(rights, ['write'], name);
    else if (name !== 'admin') t.ok(rights.length <= 1, name);
  }
});

t.test('equal files have equal digests, however they are formatted', async (t) => {
  const a = { rights: ['read', 'write'], tokens: [ci.digest, ciNext.digest] };
  const b = { tokens: [ciNext.digest, ci.digest], rights: ['write', 'read'] };
  const digests = [
    file({ users: { x: a, y: { rights: [] } } }),
    JSON.stringify({ anonymous: {}, users: { y: { rights: [], tokens: [] }, x: b } }, null, 2),
    file({ users: { x: a, y: { rights: ['read'] } } }),
  ].map((text) => readIdentities(text).digest);
  t.equal(digests[0], digests[1]);
  t.not(digests[0], digests[2]);
});

t.test('the error for a wrong file shows the place of the mistake, and never a token', async (t) => {
  const user = (entry: object): string => file({ users: { ci: { rights: [], ...entry } } });
  const cases: [string, RegExp][] = [
    ['', /not JSON/],
    ['{"users":{"ci":{"tokens":["cw_ci_', /not JSON: it ends too early/],
    ['{\n  "users": {},\n}', /not JSON: line 3, byte 1 \(\}\) is not expected here/],
    ['// users\n{}', /not JSON: byte 1 \(\/\) is not expected here/],
    ['[]', /must be an object/],
    [file({ user: {} }), /unknown key "user"/],
    [file({ users: { 'a b': { rights: [] } } }), /"a b"/],
    [file({ users: { anonymous: { rights: [] } } }), /"anonymous" must be a top-level key/],
    [file({ users: { ci: {} } }), /"rights" of ci are missing/],
    [user({ rights: 'read' }), /must be a list/],
    [user({ rights: ['reed'] }), /unknown permission "reed".*metrics, read/],
    [user({ tokens: [ci.token] }), /sha256/],
    [user({ tokens: [ci.digest, ciNext.digest, newToken('ci').digest] }), /at most 2/],
    [user({ token: [ci.digest] }), /unknown key "token"/],
    [user({ connections: 0 }), /whole number of at least 1/],
    [file({ anonymous: { rights: ['everything'] } }), /anonymous has the unknown permission/],
    [
      file({ users: { a: { tokens: [ci.digest], rights: [] }, b: { tokens: [ci.digest], rights: [] } } }),
      /a and b have the same token/,
    ],
  ];
  for (const [text, message] of cases) {
    const error = t.throws(() => readIdentities(text), { code: 'BAD_OPTION', message }) as Error;
    t.notOk(error.message.includes(ci.token.slice(6, 20)), 'no token');
  }
});

t.test('names of tokens are checked', async (t) => {
  for (const name of ['', '.', '-a', 'a b', 'ä', 'a'.repeat(65)]) t.throws(() => newToken(name));
  t.match(newToken('a_b-c.D').token, /^cw_a_b-c\.D_[0-9a-f]{48}$/);
});

t.test('digests never change, because nodes compare them', async (t) => {
  const tokens = ['2', '1'].map((digit) => `sha256:${digit.repeat(64)}`);
  const users = { b: { tokens, rights: ['write', 'read'], connections: 3 }, a: { rights: ['admin'] } };
  const limited = { users: { a: { rights: [], requestsPerSecond: 5 } }, anonymous: { bytesPerSecond: 9 } };
  t.match(readIdentities(file({ users, anonymous: { rights: ['metrics'] } })).digest, /^474f1fa58f3820d9/);
  t.match(readIdentities(file(limited)).digest, /^d1e329ae0e09d4ea/);
});
