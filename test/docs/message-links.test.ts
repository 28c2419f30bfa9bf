// @shares-process
// Messages, alerts and deployment files name pages and sections of the manual.
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { readDocument } from './support/fences.ts';

const hasSection = (page: string, title: string): boolean =>
  readDocument(page)
    .split('\n')
    .some((line) => line.startsWith('#') && line.replace(/^#+ /, '') === title);

t.test('what the sources name is there', async (t) => {
  const reference = /(?:["“]([^"”\n]+)["”] in )?(docs\/[\w/.-]+\.md)(?:, ["“]([^"”\n]+)["”])?/g;
  const files = ['bin', 'deploy', 'lib', 'protocol'].flatMap((folder) =>
    readdirSync(path.join(root, folder), { recursive: true, encoding: 'utf8' })
      .filter((file) => /\.(ts|js|yaml|service)$/.test(file))
      .map((file) => `${folder}/${file}`),
  );
  const references = files.flatMap((file) =>
    Array.from(readDocument(file).matchAll(reference), ([, before, page, after]) => ({
      file,
      page: page!,
      title: before ?? after,
    })),
  );
  t.ok(
    references.some(({ title }) => title === 'Quorum lost'),
    'the search finds references',
  );
  t.strictSame(
    references.filter(
      ({ page, title }) =>
        !existsSync(path.join(root, page)) || (title !== undefined && !hasSection(page, title)),
    ),
    [],
  );
});
