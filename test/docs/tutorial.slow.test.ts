// The tutorial and the README's first program, followed step by step as a reader does.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import type { Running } from '../support/run-program.ts';
import { until } from '../support/until.ts';
import { DocumentedPorts } from './support/documented-ports.ts';
import { fences, savedAs } from './support/fences.ts';
import { killAll, runReadmeReplicas } from './support/readme-replicas.ts';
import { shellCommands } from './support/shell-commands.ts';
import { Workplace } from './support/workplace.ts';

t.test("the README's replicas carry on when one is killed", async (t) => {
  const place = await Workplace.open(t);
  await runReadmeReplicas(t, place.dir);
});

t.test('the tutorial', async (t) => {
  const ports = await DocumentedPorts.ofLocalCluster();
  const place = await Workplace.open(t, { CORDWOOD_ADDR: ports.addresses.join(',') });
  /** By the command that started them. */
  const replicas = new Map<string, Running>();
  t.teardown(() => killAll([...replicas.values()]));
  const printed = (): string => [...replicas.values()].map((one) => one.stdout() + one.stderr()).join('');
  const heard = (pattern: RegExp, times = 1): Promise<true> =>
    until(
      () => `${pattern} in: ${printed()}`,
      () => printed().split(pattern).length > times,
    );
  let killed = '';

  async function killLeader(): Promise<void> {
    const [command, leader] = await until('the leader to say so', async () => {
      const answers = await Promise.all(
        ports.addresses.slice(0, 3).map((at) => fetch(`http://${at}/v1/status`)),
      );
      const all = (await Promise.all(answers.map((answer) => answer.json()))) as { role: string }[];
      const found = [...replicas][all.findIndex(({ role }) => role === 'leader')];
      return found?.[1].stdout().includes(`kill -9 ${found[1].child.pid}\n`) === true ? found : null;
    });
    const leaders = printed().split('I lead').length;
    await killAll([leader]);
    killed = command;
    await heard(/I lead/, leaders);
  }

  for (const block of fences('docs/tutorial.md')) {
    const file = savedAs(block);
    if (file !== undefined) {
      writeFileSync(path.join(place.dir, file), block.code);
      continue;
    }
    for (const { text, status, prints } of shellCommands(await ports.replaceIn(block.code))) {
      // The workplace has the package. `npm run test:embedding` installs it.
      if (text.startsWith('npm ')) continue;
      if (text.startsWith('node shop.mjs')) {
        replicas.set(text, place.start(text));
        if (replicas.size === 3) await heard(/Replica \d is ready/, 3);
      } else if (text === 'kill -9 PID') await killLeader();
      else if (text.includes('counter get')) {
        await heard(/Shipped: /, Number(prints));
        t.equal((await place.shell(text)).stdout, `${String(prints)}\n`, text);
      } else {
        const { code, stdout, stderr } = await place.shell(
          text.replace(/^curl /, "curl -sS -w ' %{http_code}' "),
        );
        t.equal(code, 0, `${text}\n${stderr}`);
        if (status !== undefined) t.equal(stdout.slice(-3), String(status), text);
        else if (prints !== undefined) t.equal(stdout, `${String(prints)}\n`, text);
      }
    }
  }
  for (const order of ['apple', 'pear', 'plum', 'fig']) t.match(printed(), `Shipped: ${order}\n`);

  const [id] = /Replica \d is ready/.exec(replicas.get(killed)!.stdout())!;
  replicas.set(killed, place.start(killed));
  await heard(new RegExp(id));
  await heard(/Sold so far: 4\n/);
});
