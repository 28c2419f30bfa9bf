// The client in Python that PROTOCOL.md shows for copying. `msgpack` is a module of that name beside the tests.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { createAuthority, issueCertificate } from '../../lib/transport/certificates/issue-certificate.ts';
import { FakeCluster } from '../client/support/fake-cluster.ts';
import { run, start } from '../support/run-program.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { openServer } from '../server/support/open-server.ts';
import { fences } from './support/fences.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';

const [client, others] = fences('protocol/PROTOCOL.md').filter(({ language }) => language === 'python');
/** What comments say that a line prints: `# pop: (0, 1)`. */
const saidIn = (code: string): string[] =>
  [...code.matchAll(/^ *print\(.+# [\w, ]+: +(.+)$/gm)].map(([, comment]) => comment!);
const { code: status } = await run('python3', ['-c', 'import sys; sys.exit(sys.version_info < (3, 8))']);
const skip = status === 0 ? false : 'no python3';

/** Runs the client with one node's address in place of those it has, and then `more`. */
async function python(port: number, more = ''): Promise<string[]> {
  const code = client!.code.replace(/\["127.+"\]/, `["127.0.0.1:${port}"]`);
  const env = { ...process.env, PYTHONPATH: path.join(root, 'test/cluster/usage') };
  const { child, finished } = start('python3', ['-B', '-c', `${code}\n${more}`], { env });
  child.stdin!.end();
  const { stdout, stderr } = await finished;
  return `${stdout}${stderr}`.trim().split('\n');
}

t.test('the client in Python prints what its comments say', { skip }, async (t) => {
  const { port } = await openServer(t);
  const said = saidIn(client!.code);
  t.equal(said.length, 3);
  t.strictSame(await python(port), said);
});

t.test('it uses maps, counters, locks and queues as the next program shows', { skip }, async (t) => {
  const { server } = await serveOneNode(t);
  const said = saidIn(others!.code);
  t.equal(said.length, 6);
  t.strictSame((await python(server.port, others!.code)).slice(3), said);
});

t.test('the client in Python leaves a node that is cut off from the others', { skip }, async (t) => {
  const whole = await openServer(t);
  const cutOff = await openServer(t);
  cutOff.node.clusterId = whole.node.clusterId;
  cutOff.node.setLeader(null);
  const lines = await python(
    whole.port,
    `
db.addresses = itertools.cycle(["127.0.0.1:${cutOff.port}", "127.0.0.1:${whole.port}"])
db.sock.close()
db.sock = None
print(db.command(2, "jobs", "mine"))
`,
  );
  t.strictSame(lines.slice(3), ['(0, 1)']);
});

t.test('the client in Python writes nothing to another cluster at an old address', { skip }, async (t) => {
  const mine = await openServer(t);
  const other = await openServer(t);
  other.node.clusterId = 'another';
  const lines = await python(
    mine.port,
    `
db.addresses = itertools.cycle(["127.0.0.1:${other.port}", "127.0.0.1:${mine.port}"])
for _ in range(2):
    db.sock.close()
    db.sock = None
    for _ in range(2):
        try:
            print(db.command(2, "jobs", "mine"))
        except RuntimeError as error:
            print(error)
`,
  );
  t.equal(other.node.commandsApplied, 0);
  t.strictSame(lines.slice(3), ['(0, 1)', '(0, 2)', '(0, 3)', '(0, 4)']);
});

t.test('the client in Python speaks TLS and logs in', { skip }, async (t) => {
  const authority = createAuthority('test', 30);
  const request = { commonName: 'node', hosts: ['127.0.0.1'], usages: ['server' as const], days: 10 };
  const { certificate: cert, key } = issueCertificate(authority, request);
  const cluster = await FakeCluster.start(1, 'secure', { cert, key });
  t.teardown(() => cluster.close());
  cluster.auth = 'required';
  cluster.tokens.add('cw_good');
  const directory = testDir(t);
  const fileWith = (name: string, text: string): string => {
    writeFileSync(path.join(directory, name), text);
    return JSON.stringify(path.join(directory, name));
  };
  const ca = fileWith('ca.crt', authority.certificate);
  const other = fileWith('other.crt', createAuthority('other', 30).certificate);
  const good = fileWith('good', 'cw_good\n');
  const wrong = fileWith('wrong', 'cw_wrong\n');
  const plain = await openServer(t);
  const lines = await python(
    plain.port,
    `
for ca, token_file in ((${ca}, ${good}), (${ca}, ${wrong}), (${other}, ${good})):
    try:
        print(Cordwood(["${cluster.addresses[0]!}"], ca, token_file).command(2, "jobs", "mine"))
    except Exception as error:
        print(type(error).__name__)
`,
  );
  t.strictSame(lines.slice(3), ['(0, 1)', 'RuntimeError', 'SSLCertVerificationError']);
});
