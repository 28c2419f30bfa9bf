// The programs in examples/, each in an empty directory with the package installed.
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { stripTypeScriptTypes } from 'node:module';
import t, { type Test } from '../support/tap.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { http } from '../support/cluster/http-stacks.ts';
import type { Running } from '../support/run-program.ts';
import { PATIENCE_MS, until } from '../support/until.ts';
import { documentedOutput } from './support/documented-output.ts';
import { DocumentedPorts } from './support/documented-ports.ts';
import { fences, readDocument } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';
import { root } from '../support/root.ts';

type Check = (t: Test, code: string, needs?: string) => Promise<void>;

/** Programs that need a cluster, or do not end on their own. All others run alone. */
const CHECKS = new Map<string, Check>([
  ['client.js', checkClient],
  ['http-server.js', checkServer],
  ['job-scheduler.js', checkScheduler],
]);
/** What a program needs besides Cordwood. */
const PACKAGES = new Map([['shared-text.js', 'yjs']]);

for (const file of readdirSync(path.join(root, 'examples')).filter((name) => /\.[jt]s$/.test(name))) {
  t.test(file, (t) => (CHECKS.get(file) ?? checkProgram)(t, programOf(file), PACKAGES.get(file)));
}

t.test('the list of examples names each of them', async (t) => {
  const list = readDocument('examples/README.md');
  for (const file of readdirSync(path.join(root, 'examples')))
    if (file !== 'README.md') t.match(list, `](${file})`);
});

t.test('the page about moving from Redis shows its example as it is', async (t) => {
  t.strictSame(
    fences('docs/moving-from-redis.md').map(({ code }) => code),
    [readDocument('examples/nest/wiring.ts').trimEnd()],
  );
});

/** Returns an example as Node runs it: without types, and with its comments. */
function programOf(file: string): string {
  const code = readDocument(`examples/${file}`);
  return file.endsWith('.ts') ? stripTypeScriptTypes(code) : code;
}

async function checkProgram(t: Test, code: string, needs?: string): Promise<void> {
  const place = await Workplace.open(t);
  if (needs !== undefined) place.install(needs);
  const result = await place.module(await DocumentedPorts.ofItsOwn().replaceIn(code));
  t.equal(result.code, 0, result.stderr);
  t.strictSame(result.stdout.trimEnd().split('\n'), documentedOutput(code), 'prints what the comments say');
}

async function checkClient(t: Test, code: string): Promise<void> {
  const cluster = await TestCluster.start(t);
  const place = await Workplace.open(t);
  // The expected output requires that no push times out, however slow the machine is.
  const timeout = `timeoutMs: ${PATIENCE_MS}`;
  const program = code
    .replace('timeoutMs: 500', timeout)
    .replace('{ addresses }', `{ addresses, ${timeout} }`);
  const result = await place.module(program, cluster.addresses);
  t.equal(result.code, 0, result.stderr);
  const [size, popped, list] = result.stdout.split(/\n(?=\[|jobs)/);
  t.equal(size, '10000');
  t.match(popped, /^\[ \{ id: \d+ \}, \{ id: \d+ \}, \{ id: \d+ \} \]$/);
  t.equal(list, 'jobs 9998\n', 'three gone, one more pushed');
}

async function checkServer(t: Test, code: string): Promise<void> {
  const place = await Workplace.open(t);
  const program = await DocumentedPorts.ofItsOwn().replaceIn(code);
  const url = /curl (http:\S+) /.exec(program)![1]!;
  const server = place.startModule(program);
  const answer = await until('the server to answer', async () => {
    if (server.child.exitCode !== null) throw new Error(`it ended: ${server.stderr()}`);
    const tried = await http(url, 'woodpile,hello');
    return tried.status === 200 ? tried : null;
  });
  t.equal(answer.body.toString(), '1\n');
  t.match(server.stdout(), `${new URL(url).origin}/ until Ctrl-C`);
  server.child.kill('SIGINT');
  t.equal((await server.finished).code, 0, 'Ctrl-C ends it');
}

async function checkScheduler(t: Test, code: string): Promise<void> {
  t.ok(code.trimEnd().split('\n').length < 30);
  const place = await Workplace.open(t);
  const program = await DocumentedPorts.ofItsOwn().replaceIn(code);
  const start = (id: number): Running => place.startModule(program, [String(id)]);
  const nodes = [1, 2, 3].map(start);
  t.teardown(async () => {
    for (const { child } of nodes) child.kill('SIGKILL');
    await Promise.all(nodes.map(({ finished }) => finished));
  });
  const count = (): number =>
    nodes.reduce((sum, node) => sum + (node.stdout().match(/write the report/g)?.length ?? 0), 0);
  await until('two reports', () => count() >= 2);
  // One that works, so that its next job must go to another.
  const busy = nodes.findIndex((node) => node.stdout().includes('write the report'));
  nodes[busy]!.child.kill('SIGKILL');
  await nodes[busy]!.finished;
  const before = count();
  await until('two more from the others', () => count() >= before + 2);
  nodes[busy] = start(busy + 1);
  await until('the one that was killed to work again', () => nodes[busy]!.stdout().includes(`${busy + 1}: `));
}
