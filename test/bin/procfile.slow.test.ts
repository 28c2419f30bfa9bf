// @shares-process
import { existsSync, readFileSync } from 'node:fs';
import { freePorts } from '../support/free-ports.ts';
import { root } from '../support/root.ts';
import { start } from '../support/run-program.ts';
import t from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

const line = /^cordwood1: node (.*)$/m.exec(readFileSync(`${root}/Procfile`, 'utf8'))![1]!;

for (const [name, found, used] of [
  ['leaves the directory of a single node alone', { 1: {} }, 'procfile/1'],
  ['continues with the cluster of an earlier release', { 1: {}, 4: {} }, '1'],
  ['stays with its own directories', { procfile: {}, 2: {} }, 'procfile/1'],
] as const)
  t.test(`the Procfile ${name}`, async (t) => {
    const cwd = testDir(t, { 'cordwood-data': found });
    const ports = await freePorts(6);
    const [program, ...args] = line.replace(/\d{5}/g, () => String(ports.pop())).split(' ');
    const node = start(process.execPath, [`${root}/${program}`, ...args], { cwd });
    await until('the node is up', () => `${node.stdout()}${node.stderr()}`.includes('node is up'));
    node.child.kill('SIGKILL');
    await node.finished;
    t.strictSame(
      ['1', 'procfile/1'].filter((one) => existsSync(`${cwd}/cordwood-data/${one}/identity`)),
      [used],
    );
  });
