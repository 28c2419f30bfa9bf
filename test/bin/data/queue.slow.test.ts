import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t, { type Test } from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { CommandHost, PROGRAM, run } from '../support/run-command.ts';

const node = await startOneNode(t);
const server = await startServer({ node, listen: { port: 0 } });
const host = new CommandHost();
const env = { CORDWOOD_ADDR: server.address };
t.teardown(async () => {
  await host.close();
  await server.close();
});

async function check(t: Test, args: string, code: number, stdout: RegExp, stderr = /^$/): Promise<string> {
  const words = args.match(/'[^']*'|\S+/g)!.map((word) => word.replaceAll("'", ''));
  const result = await host.run(['queue', ...words], env);
  t.equal(result.code, code, args);
  t.match(result.stdout, stdout, args);
  t.match(result.stderr, stderr, args);
  return result.stdout;
}

t.test('jobs can be used from the shell', async (t) => {
  await check(t, 'take mail', 1, /^$/, /EMPTY no job waits in the queue "mail", or the queue is paused/);
  // So long that nothing ends meanwhile.
  await check(t, 'set mail --lease 3600000ms --backoff 600000ms', 0, /^set\n$/);
  await check(t, 'push mail one two', 0, /^1\n2\n$/);
  await check(t, 'push mail x --delay 3600000ms --unique k', 0, /^3\n$/);
  await check(t, 'push mail y --unique k --json', 0, /^\{"id":3\}\n$/);
  const taken = await check(t, 'take mail --lease 500000ms', 0, /^1\t\d+\t1\tone\n$/);
  const [id, token] = taken.split('\t');
  await check(t, `extend mail ${id} ${token}`, 0, /^yours for 500000 ms\n$/);
  await check(t, `fail mail ${id} ${token} --reason 'no answer'`, 0, /^again in 600000 ms\n$/);
  await check(t, `ack mail ${id} ${token}`, 1, /^$/, /CONFLICT the lease of job 1 has ended/);
  await check(
    t,
    'take mail --json',
    0,
    /^\{"id":2,"token":\d+,"tries":1,"leaseMs":3600000,"value":"two"\}\n$/,
  );
  await check(t, 'list', 0, /^0\t2\t1\t0\tmail\n$/);
  await check(
    t,
    'status mail',
    0,
    /^waiting\t0\ndelayed\t2\ntaken\t1\nfailed\t0\nleaseMs\t3600000\nmaxTries\t5\n/,
  );
  for (const verb of ['discard', 'retry', 'promote']) {
    await check(t, `${verb} mail`, 2, /^$/, /nothing is selected: specify the id, --group, .* or --all/);
    await check(t, `${verb} mail 3 --all`, 2, /^$/, /--all cannot be used together with the id/);
  }
  await check(t, 'push mail x --delay 60', 2, /^$/, /--delay needs a unit/);
  await check(t, 'discard mail --all --idempotency-key k', 0, /^0\n$/);
  await check(t, 'discard mail 3', 0, /^1\n$/);
  await check(t, 'set mail --max-tries 1', 0, /^set\n$/);
  await check(t, 'set mail', 2, /^$/, /at least one setting/);
  await check(t, "schedule mail nightly job --cron '0 3 * * *'", 0, /^\d{4}-\d\d-\d\dT03:00:00.000Z\n$/);
  await check(t, 'schedules mail', 0, /^\S+\t0 3 \* \* \*\tnightly\tjob\n$/);
  await check(t, 'schedule mail nightly job', 2, /^$/, /either --every or --cron/);
  await check(t, 'unschedule mail nightly', 0, /^deleted\n$/);
  await check(t, 'unschedule mail nightly', 1, /^$/, /NOT_FOUND/);
  await check(t, 'drop mail', 0, /^dropped\n$/);
  await check(t, 'status mail', 1, /^$/, /NOT_FOUND there is no queue "mail"/);
});

t.test('work runs a program for each job', async (t) => {
  await check(t, 'set run --max-tries 2 --backoff 0', 0, /set/);
  await check(t, 'push run good bad', 0, /\d/);
  const script =
    'let s = ""; process.stdin.on("data", (d) => s += d).on("end", () => {' +
    'console.log(s, process.env.CORDWOOD_JOB_TRIES, process.argv[1]);' +
    'if (s === "bad") { console.error("first\\nit is bad"); process.exit(3); } })';
  const args = ['queue', 'work', 'run', '--until-empty', '--', process.execPath, '-e', script, '--', ''];
  const worked = await run(args, { env });
  t.match(worked, { code: 1, stderr: /1 job failed permanently/ });
  t.strictSame(worked.stdout.split('\n').sort(), ['', 'bad 1 ', 'bad 2 ', 'good 1 ']);
  await check(t, 'failed run', 0, /^\d+\t2\tit is bad\tbad\n$/);
  await check(t, 'retry run --all', 0, /^1\n$/);
  const missing = await run(['queue', 'work', 'run', '--', './no-such-program'], { env });
  t.equal(missing.code, 2);
  t.match(missing.stderr, /^cordwood: .\/no-such-program: there is no such program\n$/);
  await check(t, 'take run', 0, /\t1\tbad\n$/);
  await check(t, 'set once --max-runs 1', 0, /set/);
  await check(t, 'push once bad', 0, /\d/);
  t.match(await run(args.with(2, 'once'), { env }), { code: 1, stderr: /1 job failed permanently/ });
});

t.test(
  'work --until-empty says that a queue is paused, and a failed attempt alone is no failure',
  async (t) => {
    await check(t, 'push held 1 --backoff 0', 0, /\d/);
    await check(t, 'pause held', 0, /paused/);
    const program = [process.execPath, '-e', 'process.exit(2 - process.env.CORDWOOD_JOB_TRIES)'];
    const worker = start(
      process.execPath,
      [PROGRAM, 'queue', 'work', 'held', '--until-empty', '--', ...program],
      {
        env: { ...process.env, ...env },
      },
    );
    t.teardown(() => void worker.child.kill());
    await until('the reason', () => worker.stderr().includes('waiting, because the queue is paused'));
    await check(t, 'resume held', 0, /resumed/);
    t.match(await worker.finished, { code: 0, stderr: /job \d+: exit status 1/ });
  },
);

t.test('a signal that arrives twice, as under npx, lets the programs finish', async (t) => {
  await check(t, 'push twice 1', 0, /\d/);
  // The copy comes as soon as the first signal has been handled.
  const copy =
    "process.once('SIGINT', () => setImmediate(() => process.kill(process.pid, 'SIGINT') && console.log('sent')))";
  const script =
    'process.on("SIGTERM", () => process.exit()); setTimeout(() => {}, 60000); fs.writeSync(1, `${process.pid}\\n`)';
  const args = [`--import=data:text/javascript,${copy}`, PROGRAM, 'queue', 'work', 'twice', '--'];
  const worker = start(process.execPath, [...args, process.execPath, '-e', script], {
    env: { ...process.env, ...env },
  });
  await until('the program runs', () => worker.stdout() !== '');
  worker.child.kill('SIGINT');
  await until('the copy', () => worker.stdout().includes('sent') || worker.child.signalCode !== null);
  process.kill(parseInt(worker.stdout()), 'SIGTERM');
  t.match(await worker.finished, { code: 0, stderr: /^$/ });
});

t.test('a caller that lacks a right is told so', async (t) => {
  const auth = new AuthFile(t);
  auth.anonymous = ['write'];
  auth.write();
  await using strict = await startServer({ node, listen: { port: 0 }, auth: auth.path });
  const work = ['queue', 'work', 'none', '--until-empty', '--addr', strict.address, '--', 'true'];
  t.match(await host.run(work), { code: 3, stderr: /UNAUTHENTICATED.*"read"/ }, 'it could never end');
  const { stdout } = await host.run(['explain', '--addr', `${server.address},${strict.address}`]);
  t.match(stdout, new RegExp(`^${strict.address}: this request needs the permission "read"`, 'm'));
});

t.test('options, groups, progress, results and cancelling have commands', async (t) => {
  await check(t, 'set more --group-max-taken 1 --json', 0, /^\{"name":"more","groupMaxTaken":1\}\n$/);
  await check(t, 'set-group more b --per-minute 5', 0, /^set\n$/);
  await check(t, 'push more low --group a --priority -5 --unique low', 0, /^\d+\n$/);
  const id = (
    await check(t, 'push more high --group a --keep-result 1h --time-limit 2h', 0, /^\d+\n$/)
  ).trim();
  const token = (await check(t, 'take more --lease 1h', 0, /\thigh\n$/)).split('\t')[1]!;
  await check(t, 'take more --wait 0.05s', 1, /^$/, /EMPTY/);
  await check(t, 'groups more', 0, /^1\t1\ta\n0\t0\tb\n$/);
  await check(t, 'jobs more', 0, /^\d+\t0\tlow\n$/);
  await check(t, `progress more ${id} ${token} 50 --json-value`, 0, /^reported\n$/);
  await check(t, `job more ${id} --json`, 0, /"state":"taken".*"group":"a".*"progress":50,"value":"high"/);
  await check(t, `result more ${id} --wait 0.05s`, 1, /^$/, /EMPTY job \d+ is not done yet/);
  await check(t, `ack more ${id} ${token} fine`, 0, /^done\n$/);
  await check(t, `result more ${id}`, 0, /^fine\n$/);
  await check(t, 'cancel more low', 0, /^\d+\n$/);
  await check(t, 'cancel more low', 1, /^$/, /NOT_FOUND no job with this key/);
  await check(t, 'schedule more night x --cron @midnight', 0, /T00:00:00.000Z\n$/);

  const asked = (await check(t, 'push print 21 --keep-result 1h --group g', 0, /\d/)).trim();
  const script = 'console.log(process.env.CORDWOOD_JOB_GROUP, 2 * fs.readFileSync(0, "utf8"))';
  const working = run(['queue', 'work', 'print', '--until-empty', '--', process.execPath, '-e', script], {
    env,
  });
  await check(t, `result print ${asked} --wait 60s`, 0, /^g 42\n$/);
  t.match(await working, { code: 0, stdout: /^$/ });
});

t.test('nc has lines for queues', async (t) => {
  const client = await Client.connect({ addresses: [server.address] });
  t.teardown(() => client.close());
  const say = async (lines: string): Promise<string[]> => {
    const input = new PassThrough();
    const output = new PassThrough();
    const answers = text(output);
    const ended = converse(client, input, output, { timeout: 5000, window: 16, json: false }, false);
    input.end(lines);
    await ended;
    output.end();
    return (await answers).split('\n');
  };
  const [id, taken = ''] = await say('enqueue lines one two\ntake lines\n');
  t.match(taken, /^\d+\t\d+\t1\tone two$/);
  const token = taken.split('\t')[1]!;
  const answers = await say(
    `back lines ${id} ${token}\nack lines ${id} ${token}\nack lines 5\ntake none\njobs lines\nenqueue lines\n`,
  );
  t.strictSame(answers.slice(0, 4), [
    'ok',
    `ERR CONFLICT the lease of job ${id} has ended: the job is no longer yours`,
    'ERR MALFORMED usage: ack QUEUE ID TOKEN [--result]',
    'ERR EMPTY no job waits in the queue "none", or the queue is paused',
  ]);
  t.match(answers[4], /^\{"name":"lines","waiting":1,/);
  t.equal(answers[5], 'ERR MALFORMED usage: enqueue QUEUE VALUE');
});

t.test('a program that has done its work is not run again because it prints too much', async (t) => {
  const queue = Client.local(node).queue('verbose');
  const id = await queue.push(0, { keepResultMs: 600_000 });
  const program = [process.execPath, '-e', 'process.stdout.write("x".repeat(2 ** 20 + 1))'];
  await host.run(['queue', 'work', 'verbose', '--until-empty', '--', ...program], env);
  await t.rejects(queue.result(id), { code: 'NOT_FOUND', message: /is done, .* more than 1 MiB/ });
});

t.test('what a program that fails has said is in the history of its job', async (t) => {
  const id = await Client.local(node).queue('says').push(0, { maxTries: 1 });
  const program = [process.execPath, '-e', 'console.error("connecting\\nrefused"); process.exit(3)'];
  await host.run(['queue', 'work', 'says', '--until-empty', '--', ...program], env);
  await check(t, `inspect says ${id} --json`, 0, /"reason":"refused","lines":\["connecting","refused"\]/);
});

t.test('a program that catches Ctrl-C and exits with 130 costs no attempt', async (t) => {
  const queue = Client.local(node).queue('caught');
  const id = await queue.push(0, { maxTries: 1 });
  const heard = "process.once('SIGINT', () => setImmediate(() => console.log('heard')))";
  const script =
    'process.on("SIGINT", () => process.exit(130)); setTimeout(() => {}, 60000); fs.writeSync(1, `${process.pid}\\n`)';
  const args = [`--import=data:text/javascript,${heard}`, PROGRAM, 'queue', 'work', 'caught', '--'];
  const worker = start(process.execPath, [...args, process.execPath, '-e', script], {
    env: { ...process.env, ...env },
  });
  await until('the program runs', () => worker.stdout() !== '');
  worker.child.kill('SIGINT');
  await until('the worker has heard', () => worker.stdout().includes('heard'));
  process.kill(parseInt(worker.stdout()), 'SIGINT');
  await worker.finished;
  t.hasStrict(await queue.job(id), { state: 'waiting', tries: 0 });
});
