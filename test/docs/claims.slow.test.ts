// What documents point at is there: files, sections, scripts.
import { existsSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { VERSION } from '../../lib/util/version.ts';
import { documents, fences, readDocument } from './support/fences.ts';
import { ANY_NUMBER, shellCommands } from './support/shell-commands.ts';
import { root } from '../support/root.ts';

/** Anchors of a document's headings, as GitHub makes them. */
function anchors(text: string): Set<string> {
  const headings = [...text.matchAll(/^#{1,6} (.+)$/gm)].map(([, heading]) => heading!);
  return new Set(
    headings.map((heading) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N} _-]/gu, '')
        .replaceAll(' ', '-'),
    ),
  );
}

t.test('links', async (t) => {
  for (const file of documents()) {
    for (const [, target] of readDocument(file).matchAll(/\]\(([^)\s]+)\)/g)) {
      if (/^[a-z]+:/.test(target!)) continue;
      const [to, anchor] = target!.split('#') as [string, string?];
      const linked = to === '' ? file : path.posix.join(path.posix.dirname(file), to);
      if (!existsSync(path.join(root, linked))) t.fail(`${file}: ${target} is not there`);
      else if (anchor !== undefined)
        t.ok(anchors(readDocument(linked)).has(anchor), `${file}: there is a section ${target}`);
    }
  }
  t.pass('all files are there');
});

t.test('the index names every page', async (t) => {
  const index = readDocument('docs/README.md');
  // The pages about older versions are reached through the page on upgrading.
  const upgrading = readDocument('docs/upgrading.md');
  for (const file of documents('docs').filter((name) => name !== 'docs/README.md'))
    t.match(file.startsWith('docs/upgrading/') ? upgrading : index, `](${file.slice('docs/'.length)})`, file);
});

t.test('examples work in a clone, unless their page says to install the command', async (t) => {
  const bare = documents()
    .filter((file) => !readDocument(file).includes('The examples assume that you have [installed'))
    .flatMap((file) => fences(file))
    .filter(({ language, code }) => language === 'sh' && /(^|[|;&(] *)cordwood /m.test(code));
  t.strictSame(
    bare.map(({ name }) => name),
    [],
    'write `npx cordwood`',
  );
});

t.test('tarballs and images are named with this version', async (t) => {
  const deploy = [
    'Dockerfile',
    'compose.yaml',
    'kubernetes/kustomization.yaml',
    'dapr/compose.yaml',
    'dapr/deployment.yaml',
  ].map((file) => `deploy/${file}`);
  for (const file of [...documents(), ...deploy])
    for (const [named, version] of readDocument(file).matchAll(/(?:cordwood[:-]|newTag: )(\d+\.\d+\.\d+)/g))
      t.equal(version, VERSION, `${file}: ${named}`);
  t.match(readDocument('CHANGELOG.md'), `\n## ${VERSION} `);
});

t.test('files that are named', async (t) => {
  const named = /`((?:\.ci|bench|bin|docs|examples|lib|protocol|test|tools)\/[\w./-]+)`/g;
  for (const file of documents()) {
    for (const [, name] of readDocument(file).matchAll(named)) {
      // Tests may be named without the end of their file's name.
      const there = ['', '.test.ts', '.slow.test.ts', '.soak.test.ts', '.ts'].some((end) =>
        existsSync(path.join(root, name! + end)),
      );
      t.ok(there, `${file}: ${name} is there`);
    }
  }
});

t.test('blocks and commands are found as documents write them', async (t) => {
  const text = 'a\n```sh\nls # x\n```\n- b\n  ```js\n  x();\n    y();\n  ```\n```\ndrawn\n```\n';
  t.strictSame(
    fences('a.md', text).map(({ line, language, code, name }) => [line, language, code, name]),
    [
      [2, 'sh', 'ls # x', 'a.md: ls # x'],
      [6, 'js', 'x();\n  y();', 'a.md: x();'],
      [10, '', 'drawn', 'a.md: drawn'],
    ],
  );
  t.throws(() => fences('a.md', '```sh\nls\n'), /a.md:1/);
  t.strictSame(
    shellCommands(
      [
        '# alone',
        'curl a -d "x # y"  # 201, "1": made',
        'curl b             # 200, the new size',
        'curl c \\',
        '  -d 1             # 204',
        'curl d             # look',
        'cordwood size a    # 2 (or more)',
        'cordwood pop a     # "split logs"',
        'cordwood stop 3    # or kill -9',
      ].join('\n'),
    ),
    [
      { text: 'curl a -d "x # y"', status: 201, prints: '1' },
      { text: 'curl b', status: 200, prints: ANY_NUMBER },
      { text: 'curl c -d 1', status: 204 },
      { text: 'curl d' },
      { text: 'cordwood size a', prints: '2' },
      { text: 'cordwood pop a', prints: 'split logs' },
      { text: 'cordwood stop 3' },
    ],
  );
  t.throws(() => shellCommands('curl a # 200, something else'), /not understood/);
});
