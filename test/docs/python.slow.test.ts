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
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { until } from '../support/until.ts';
import { testDir } from '../support/test-dir.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const client = readDocument('examples/stack_client.py');
const others = fences('protocol/data-types.md').find(({ language }) => language === 'python');
/** What comments say that a line prints: `# pop: (0, 1)`. */
const saidIn = (code: string): string[] =>
  [...code.matchAll(/^ *print\(.+# [\w, ]+: +(.+)$/gm)].map(([, comment]) => comment!);
const { code: status } = await run('python3', ['-c', 'import sys; sys.exit(sys.version_info < (3, 8))']);
const skip = status === 0 ? false : 'no python3';

/** Starts the client with these addresses in place of its own. `program` replaces what it does with `db`. */
function startPython(addresses: readonly string[], program?: string): ReturnType<typeof start> {
  const whole = client.replace(/\["127.+"\]/, JSON.stringify(addresses));
  const code = program === undefined ? whole : `${whole.slice(0, whole.indexOf('    print('))}\n${program}`;
  const env = { ...process.env, PYTHONPATH: path.join(root, 'test/cluster/usage') };
  return start('python3', ['-B', '-c', code], { env });
}

async function outputOf({ child, finished }: ReturnType<typeof start>): Promise<string[]> {
  child.stdin!.end();
  const { stdout, stderr } = await finished;
  return `${stdout}${stderr}`.trim().split('\n');
}

function python(port: number, program?: string): Promise<string[]> {
  return outputOf(startPython([`127.0.0.1:${port}`], program));
}

t.test('the client in Python prints what its comments say', { skip }, async (t) => {
  const { port } = await serveOneNode(t);
  const said = saidIn(client);
  t.equal(said.length, 3);
  t.strictSame(await python(port), said);
});

t.test('it uses maps, counters, locks and queues as the next program shows', { skip }, async (t) => {
  const { server } = await serveOneNode(t);
  const said = saidIn(others!.code);
  t.equal(said.length, 6);
  t.strictSame(await python(server.port, others!.code), said);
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
print(db.command(2, "jobs", "mine"))
`,
  );
  t.strictSame(lines, ['(0, 1)']);
});

for (const label of [{ clusterId: 'another' }, { clusterIdentity: 'theirs' }, { clusterIdentity: undefined }])
  t.test(
    `the client in Python writes nothing to a node with another ${Object.keys(label)[0]!}`,
    { skip },
    async (t) => {
      const mine = await openServer(t);
      const other = await openServer(t);
      for (const { node } of [mine, other]) Object.assign(node[INTERNALS], { clusterIdentity: 'ours' });
      Object.assign('clusterId' in label ? other.node : other.node[INTERNALS], label);
      const lines = await python(
        mine.port,
        `
db.connect()
db.addresses = itertools.cycle(["127.0.0.1:${other.port}", "127.0.0.1:${mine.port}"])
for _ in range(2):
    db.disconnect()
    for _ in range(2):
        try:
            print(db.command(2, "jobs", "mine"))
        except RuntimeError as error:
            print(error)
`,
      );
      t.equal(other.node.commandsApplied, 0);
      t.strictSame(lines, ['(0, 1)', '(0, 2)', '(0, 3)', '(0, 4)']);
    },
  );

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
  t.strictSame(lines, ['(0, 1)', 'RuntimeError', 'SSLCertVerificationError']);
});

t.test('the client in Python tells what is applied, not applied and unknown', { skip }, async (t) => {
  const { server } = await serveOneNode(t);
  const lines = await python(
    server.port,
    `
receive, losses = db.receive, 0
def lossy(kind):
    global losses
    result = receive(kind)
    if kind == RESPONSE and losses > 0:
        losses -= 1
        raise ConnectionError()
    return result
db.receive = lossy
def attempt(call, *arguments):
    try:
        print(call(*arguments))
    except Exception as error:
        print(type(error).__name__)

losses = 2
attempt(db.push, "jobs", "a")
db.push("jobs", "b")
losses = 2
attempt(db.pop, "jobs")
db.session = 1  # Expired: a first attempt is safe to repeat, but a retry is not.
attempt(db.push, "jobs", "c")
db.session, losses = 1, 1
attempt(db.push, "jobs", "d")
attempt(db.push, "jobs", "e")
attempt(db.push, "", "a stack needs a name")
attempt(db.push, "jobs", bytes(5_000_000))
attempt(db.pop, "none", "nothing")
db.timeout, losses = 0, 1
attempt(db.push, "jobs", "f")
def unreachable():
    raise ConnectionRefusedError()
db.connect = unreachable
attempt(db.push, "jobs", "g")
print(Cordwood(["127.0.0.1:${server.port}"]).command(6, "jobs", 9))
`,
  );
  t.strictSame(lines, [
    '1',
    'b',
    '2',
    'OutcomeUnknown',
    '3',
    'NotApplied',
    'ValueError',
    'nothing',
    'OutcomeUnknown',
    'NotApplied',
    "(0, ['f', 'e', 'c', 'a'])",
  ]);
});

t.test('the consumer in Python loses no value, wherever it crashes', { skip }, async (t) => {
  const { server } = await serveOneNode(t);
  const lines = await python(
    server.port,
    `
db.push("jobs.anna.1", "of another consumer")
class Crash(BaseException):
    pass
outcomes = set()
for crash_at in itertools.count():
    db.command(5, "jobs", [1, 2])
    done, steps, mortal = [], itertools.count(), Cordwood(["127.0.0.1:${server.port}"])
    def step(result=None):
        if next(steps) == crash_at:
            raise Crash()
        return result
    mortal.receive = lambda kind: step(Cordwood.receive(mortal, kind))
    try:
        mortal.consume("jobs", "ann", lambda value: (step(), done.append(value), step()))
        break
    except Crash:
        db.consume("jobs", "ann", done.append)
    outcomes.add(tuple(done))
print(sorted(outcomes))
print(db.query(LIST, "jobs"))
`,
  );
  t.strictSame(lines, ['[(2, 1), (2, 1, 1), (2, 2, 1)]', "(0, [['jobs', 0], ['jobs.anna.1', 1]])"]);
});

t.test('the client in Python applies each push once while leaders are killed', { skip }, async (t) => {
  const cluster = await TestCluster.start(t);
  const many = (await cluster.client()).stack('many');
  await many.create();
  const { address } = await cluster.leader();
  const program = startPython(
    [address, ...cluster.addresses.filter((other) => other !== address)],
    `
import select, sys
db.timeout, count = 60, 0
while not select.select([sys.stdin], [], [], 0)[0]:
    count += 1
    assert db.push("many", count) == count
print(db.pop("many") == count)
`,
  );
  t.teardown(() => program.child.kill());
  const progress = async (): Promise<void> => {
    const before = await many.size();
    await until('pushes', async () => program.child.exitCode !== null || (await many.size()) > before + 20);
  };
  for (let kills = 0; kills < 2; kills++) {
    await progress();
    const leader = await cluster.leader();
    await leader.kill();
    leader.start();
    await cluster.settled();
  }
  await progress();
  t.strictSame(await outputOf(program), ['True']);
});

t.test('the client in Python leaves a node that is shutting down', { skip }, async (t) => {
  const { port } = await openServer(t);
  const lines = await python(
    port,
    `
import threading
db.open_session(time.monotonic() + 10)
db.disconnect()
db.sock, stopping = socket.socketpair()
def refuse():  # Keeps the connection open, as a node does while it drains.
    requests = stopping.makefile("rb")
    while header := requests.read(12):
        length, _, request_id = struct.unpack("<III", header)
        requests.read(length - 8)
        stopping.sendall(struct.pack("<IBBHI", 8, RESPONSE, SHUTTING_DOWN, 0, request_id))
threading.Thread(target=refuse, daemon=True).start()
print([db.push("jobs", "a"), db.push("jobs", "b")])
`,
  );
  t.strictSame(lines, ['[1, 2]']);
});
