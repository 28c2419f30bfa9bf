// @shares-process
// README.md beside this file names every scenario and every known bug, and nothing that is not there.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { faultNames } from '../../lib/testing/cluster/nemesis.ts';
import { clusterBugs, voterBugs } from './known-bugs/cluster-bugs.ts';
import { lockBugs } from './known-bugs/lock-bugs.ts';
import { pairBugs } from './known-bugs/pair-bugs.ts';
import { queueBugs } from './known-bugs/queue-bugs.ts';
import { coreBugs } from './known-bugs/core-bugs.ts';
import { replicaBugs } from './known-bugs/replica-bugs.ts';
import { timeBugs } from './known-bugs/time-bugs.ts';
import { waitingBugs } from './known-bugs/waiting-bugs.ts';
import { itemsUnder, readme as text } from './support/readme-items.ts';
import { root } from '../support/root.ts';

const manual = readFileSync(path.join(root, 'docs', 'internals', 'testing.md'), 'utf8');

t.test('the README lists every known bug', async (t) => {
  const lists = [
    { heading: '### In the simulator of cores', bugs: coreBugs },
    { heading: '### In the simulator of clusters', bugs: [...clusterBugs, ...voterBugs] },
    { heading: '### In the simulator of clusters, with queues', bugs: queueBugs },
    { heading: '### In the simulator of clusters, with locks', bugs: lockBugs },
    { heading: '### In the simulator of clusters, with repeated waits', bugs: waitingBugs },
    { heading: '### In the simulator of clusters, with wrong clocks', bugs: timeBugs },
    { heading: '### In the simulator of replicas', bugs: replicaBugs },

    { heading: '### In pairs of workloads and events', bugs: pairBugs },
  ];
  for (const { heading, bugs } of lists) {
    const inCode = bugs.map(({ name, seenIn }) => `${name}: ${seenIn}`);
    t.strictSame(itemsUnder(heading).sort(), inCode.sort(), heading);
  }
});

t.test('the README lists every scenario of the labs', async (t) => {
  const items = itemsUnder('## Scenarios of MIT 6.5840');
  for (const lab of ['3a', '3b', '3c', '3d']) {
    const file = `test/sim/lab/lab-${lab}.test.ts`;
    const source = readFileSync(path.join(root, file), 'utf8');
    const names = [...source.matchAll(/t\.test\(\s*[`'](\w+):/g)].map(([, name]) => name!);
    t.ok(names.length >= 3);
    const start = `**${lab.toUpperCase()}** (\`${file}\`): `;
    const item = items.find((item) => item.startsWith(start)) ?? '';
    const listed = item.slice(start.length).replace(/ \([^)]*\)/g, '');
    t.strictSame(listed.split(', ').sort(), names.sort(), file);
  }
});

t.test('every test that the README names exists', async (t) => {
  const names = [...text.matchAll(/`(test\/[\w./-]+)`/g)].map(([, name]) => name!);
  t.ok(names.length > 10);
  for (const name of names)
    t.ok(
      ['', '.test.ts', '.slow.test.ts', '.soak.test.ts'].some((end) =>
        existsSync(path.join(root, name + end)),
      ),
      name,
    );
});

t.test('every golden script that the README names exists', async (t) => {
  const part = text.slice(text.indexOf('## Themes of etcd'));
  const runs = new Set(readdirSync(path.join(root, 'test', 'golden')));
  for (const [, name] of part.matchAll(/`([\w-]+)`/g)) {
    if (name !== undefined) t.ok(runs.has(`${name}.txt`), name);
  }
});

t.test('every kind of fault has a name of its own', async (t) => {
  t.equal(new Set(faultNames).size, faultNames.length);
});

t.test('every command that is documented for the simulator exists', async (t) => {
  const { scripts } = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
    scripts: Record<string, string>;
  };
  const commands = [...manual.matchAll(/npm run ([\w:-]+)/g)].map(([, name]) => name!);
  t.ok(commands.includes('soak'));
  for (const name of commands) t.ok(name in scripts, name);
  const options = readFileSync(path.join(root, 'test', 'sim', 'soak', 'main.ts'), 'utf8');
  for (const [, line] of manual.matchAll(/^npm run soak -- (.*)$/gm)) {
    for (const [, option] of line!.matchAll(/--([a-z]+)/g)) t.ok(options.includes(`${option!}: {`), option!);
  }
});
