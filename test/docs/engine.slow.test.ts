// The guide to the engine, followed step by step as a reader does.
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import type { Running } from '../support/run-program.ts';
import { until } from '../support/until.ts';
import { DocumentedPorts } from './support/documented-ports.ts';
import { fences, savedAs } from './support/fences.ts';
import { killAll } from './support/readme-replicas.ts';
import { ANY_NUMBER, type ShellCommand, shellCommands } from './support/shell-commands.ts';
import { Workplace } from './support/workplace.ts';

const place = await Workplace.open(t);

const heard = (replica: Running, pattern: RegExp): Promise<true> =>
  until(
    () => `${pattern} in: ${replica.stdout()}${replica.stderr()}`,
    () => pattern.test(replica.stdout()),
  );

t.test('the guide', async (t) => {
  const ports = DocumentedPorts.ofItsOwn();
  /** By the command that started them. */
  const replicas = new Map<string, Running>();
  t.teardown(() => killAll([...replicas.values()]));
  const leads = (replica: Running): number => replica.stdout().split('I lead').length - 1;
  let [leader, killed] = ['', ''];

  function start(command: string): Running {
    const replica = place.start(command);
    replica.child.stdout!.on('data', (text) => String(text).includes('I lead') && (leader = command));
    replicas.set(command, replica);
    return replica;
  }

  async function killLeader(): Promise<void> {
    const victim = replicas.get((killed = leader))!;
    t.match(victim.stdout(), `I lead: kill -9 ${victim.child.pid}\n`);
    const others = [...replicas.values()].filter((one) => one !== victim);
    const before = others.map(leads);
    await killAll([victim]);
    await until('another leader', () => others.some((one, i) => leads(one) > before[i]!));
  }

  async function run({ text, status, prints }: ShellCommand): Promise<void> {
    const { code, stdout, stderr } = await place.shell(text.replaceAll('curl ', 'curl -fsS '));
    t.equal(code, 0, `${text}\n${stderr}`);
    t.ok(status === undefined || status === 200);
    if (prints === ANY_NUMBER) t.match(stdout, /^[1-9]\d*\n$/, text);
    else t.equal(stdout, text.endsWith('; wait') ? '4\n4\n' : `${prints}\n`, text);
  }

  for (const block of fences('docs/engine.md')) {
    const [file, code] = [savedAs(block), await ports.replaceIn(block.code)];
    if (file !== undefined) {
      writeFileSync(path.join(place.dir, file), code);
      continue;
    }
    for (const command of shellCommands(code)) {
      const { text } = command;
      // The workplace has the package. `npm run test:embedding` installs it.
      if (text.startsWith('npm ')) continue;
      if (text.startsWith('node replica.mjs')) {
        await heard(start(text), /starts from snapshot 0\n/);
        if (replicas.size === 1) t.notMatch(replicas.get(text)!.stdout(), 'ready', 'not without a quorum');
        if (replicas.size === 3) for (const replica of replicas.values()) await heard(replica, /is ready/);
      } else if (text === 'kill -9 PID') await killLeader();
      else await run(command);

      // What the text between the blocks asks for.
      if (text.includes('||')) await heard(start(killed), /is ready/);
      if (text.endsWith('/snapshot')) {
        const [first, replica] = [...replicas][0]!;
        replica.child.kill('SIGINT');
        t.equal((await replica.finished).code, 0, 'Ctrl-C ends a replica');
        await heard(start(first), /starts from snapshot [1-9][^]*is ready/);
      }
    }
  }
});

t.test('what the guide says about refusals and waiting queries', async (t) => {
  const program = `
    import { Client, RaftNode } from 'cordwood/engine';
    import { Counters } from './counters.mjs';
    let checks = 0;
    class Watched extends Counters {
      waitMs(...args) {
        checks++;
        return super.waitMs(...args);
      }
    }
    const cluster = ['127.0.0.1:7001', '127.0.0.1:7002'];
    const start = (id) => RaftNode.start({ id, cluster, dataDir: 'claims/' + id, machine: new Watched() });
    const node = await start(1);
    const client = Client.local(node, { timeoutMs: 60_000 });
    const above = (above, options) => client.ask({ name: 'a', above }, options);
    console.log('alone', await above(-1, { level: 'local' }), await node.isCaughtUp());

    const other = await start(2);
    await node.ready();
    console.log('linearizable', await above(0), 'after checks:', checks - 1);
    const waiting = above(0, { level: 'local' });
    for (let writes = 0; writes < 10; writes++) {
      await client.send('b');
      await above(0);
    }
    console.log('checked after each write', checks > 10);
    await client.send('a');
    console.log('local', await waiting);
    console.log(await client.send(7).catch((error) => error.code), await client.send('a'));
    await Promise.all([node.close(), other.close()]);`;
  const { stdout, stderr } = await place.module(await DocumentedPorts.ofItsOwn().replaceIn(program));
  t.strictSame(
    stdout.trimEnd().split('\n'),
    [
      'alone 0 false',
      'linearizable 0 after checks: 0',
      'checked after each write true',
      'local 1',
      'BAD_COMMAND 2',
    ],
    stderr,
  );
});

t.test('the simulation finds an empty `restore`, and names the seed', async (t) => {
  const file = path.join(place.dir, 'counters.mjs');
  writeFileSync(file, readFileSync(file, 'utf8').replace(/^.*await buffer\(chunks\).*$/m, ''));
  t.match(await place.shell('node simulate.mjs'), { code: 1, stderr: /seed \d/ });
});
