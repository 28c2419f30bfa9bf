// @shares-process
// The workflows in .github run what exists here. actionlint checks everything else, if it is installed.
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { parse } from 'yaml';
import { root } from '../support/root.ts';

interface Job {
  readonly needs?: string;
  readonly permissions?: Readonly<Record<string, string>>;
  readonly strategy?: { readonly matrix: { readonly os: readonly string[] } };
  readonly steps?: readonly { readonly run?: string }[];
}

const read = (name: string): unknown => parse(readFileSync(path.join(root, '.github', name), 'utf8'));
const jobsOf = (name: string): Record<string, Job> =>
  (read(`workflows/${name}`) as { jobs: Record<string, Job> }).jobs;
const commandsOf = ({ steps = [] }: Job): string => steps.map(({ run }) => run).join('\n');

t.test('tests run on three systems, and before a version is published with its provenance', async (t) => {
  const { check, test } = jobsOf('test.yml');
  t.match(commandsOf(check!), 'bash .ci/run');
  t.strictSame(test!.strategy!.matrix.os, ['ubuntu-latest', 'macos-latest', 'windows-latest']);
  const { publish } = jobsOf('publish.yml');
  t.match(publish, { needs: 'test', permissions: { 'id-token': 'write' } });
  t.match(commandsOf(publish!), 'npm publish --provenance');
});

t.test('the templates for reports are forms', async (t) => {
  for (const name of readdirSync(path.join(root, '.github/ISSUE_TEMPLATE')))
    t.match(read(`ISSUE_TEMPLATE/${name}`), { name: String, description: String, body: Array }, name);
});

const hasLinter = spawnSync('actionlint', ['-version']).status === 0;
t.test('actionlint finds nothing', { skip: !hasLinter && 'it is not installed' }, async (t) => {
  const { status, stdout } = spawnSync('actionlint', { cwd: root, encoding: 'utf8' });
  t.equal(status, 0, stdout);
});
