// The Next.js recipe, run as the standalone server runs it: inside a directory that each build deletes.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { type Finished, start } from '../support/run-program.ts';
import t from '../support/tap.ts';
import { readDocument } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';

t.test('the Next.js recipe keeps its data across builds', async (t) => {
  const { dir } = await Workplace.open(t);
  const cwd = path.join(dir, '.next/standalone');
  const buildAndVisit = (DATA_DIR?: string): Promise<Finished> => {
    rmSync(path.dirname(cwd), { recursive: true, force: true });
    mkdirSync(cwd, { recursive: true });
    const visit = "console.log(String(await (await cordwood()).counter('visits').add())); process.exit();";
    writeFileSync(path.join(cwd, 'server.mjs'), readDocument('examples/next/cordwood.js') + visit);
    const env = { ...process.env, NODE_ENV: 'production', DATA_DIR };
    return start(process.execPath, ['server.mjs'], { cwd, env }).finished;
  };
  for (const visits of ['1\n', '2\n']) {
    const { stdout, stderr } = await buildAndVisit(path.join(dir, 'data'));
    t.equal(stdout, visits, stderr);
    t.notMatch(stderr, 'BUILD_OUTPUT');
  }
  for (const unsafe of [undefined, 'data'])
    t.match(await buildAndVisit(unsafe), { code: 1, stderr: /Error: Set DATA_DIR/ });
  t.match(await buildAndVisit(path.join(cwd, 'data')), {
    code: 0,
    stderr: /\[CORDWOOD_BUILD_OUTPUT\].*inside the build output \S+\.next, .*absolute path\.\n/,
  });
});
