// The client in Python in examples/. `msgpack` is a module of that name beside the tests.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { createAuthority, issueCertificate } from '../../lib/transport/certificates/issue-certificate.ts';
import { FakeCluster } from '../client/support/fake-cluster.ts';
import { run, start } from '../support/run-program.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { openServer } from '../server/support/open-server.ts';
import { fences, readDocument } from './support/fences.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';

const client = readDocument('examples/stack_client.py');
const others = fences('protocol/data-types.md').find(({ language }) => language === 'python');
/** What comments say that a line prints: `# pop: (0, 1)`. */
const saidIn = (code: string): string[] =>
  [...code.matchAll(/^ *print\(.+# [\w, ]+: +(.+)$/gm)].map(([, comment]) => comment!);
const { code: status } = await run('python3', ['-c', 'import sys; sys.exit(sys.version_info < (3, 8))']);
const skip = status === 0 ? false : 'no python3';

/** Runs the client with one node's address in place of those it has, and then `more`. */
async function python(port: number, more = ''): Promise<string[]> {
  const code = client.replace(/\["127.+"\]/, `["127.0.0.1:${port}"]`);
  const env = { ...process.env, PYTHONPATH: path.join(root, 'test/cluster/usage') };
  const { child, finished } = start('python3', ['-B', '-c', `${code}\n${more}`], { env });
  child.stdin!.end();
  const { stdout, stderr } = await finished;
  return `${stdout}${stderr}`.trim().split('\n');
}

t.test('the client in Python prints what its comments say', { skip }, async (t) => {
  const { port } = await openServer(t);
  const said = saidIn(client);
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

t.test(
  'the client in Python pipelines, and applies each command once if responses are lost',
  { skip },
  async (t) => {
    const { server } = await serveOneNode(t);
    const lines = await python(
      server.port,
      `
receive, calls = db.receive, itertools.count()
observer = Cordwood(["127.0.0.1:${server.port}"])
def lossy(kind):
    call = next(calls)
    if call == 0:  # No response has been read yet.
        print(any((observer.query(TOP, "many")[1] or 0) >= 999 or time.sleep(0.01) for _ in range(3000)))
    if call in (300, 1500):
        raise ConnectionError()
    return receive(kind)
db.receive = lossy
print(db.pipeline([(PUSH, "many", n) for n in range(2500)], 60) == [(OK, n + 1) for n in range(2500)])
print(db.query(RANGE, "many", 0, 1))
print(db.command(POP_MANY, "jobs", 5))

large = [bytes([n]) * 1_000_000 for n in range(20)]  # More than a session stores.
db.pipeline([(PUSH, "large", value) for value in large], 60)
print(db.pipeline([(POP, "large")] * 20, 60) == [(OK, value) for value in reversed(large)])

db.session = 1  # Expired: a first attempt is safe to repeat, but a retry is not.
print(db.command(PUSH, "jobs", 1))
db.session, calls = 1, itertools.count(300)
print(db.command(PUSH, "jobs", 1))
`,
    );
    t.strictSame(lines.slice(3), [
      'True',
      'True',
      '(0, [2500, [2499, 2498], None])',
      '(0, [])',
      'True',
      '(0, 1)',
      '(130, None)',
    ]);
  },
);

t.test('the client in Python leaves a node that is shutting down', { skip }, async (t) => {
  const { port } = await openServer(t);
  const lines = await python(
    port,
    `
import threading
db.disconnect()
db.sock, stopping = socket.socketpair()
def refuse():  # Keeps the connection open, as a node does while it drains.
    requests = stopping.makefile("rb")
    while header := requests.read(12):
        length, _, request_id = struct.unpack("<III", header)
        requests.read(length - 8)
        stopping.sendall(struct.pack("<IBBHI", 8, RESPONSE, SHUTTING_DOWN, 0, request_id))
threading.Thread(target=refuse, daemon=True).start()
print(db.pipeline([(PUSH, "jobs", "a"), (PUSH, "jobs", "b")]))
`,
  );
  t.strictSame(lines.slice(3), ['[(0, 1), (0, 2)]']);
});
