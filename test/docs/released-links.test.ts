// @shares-process
// Messages name pages and sections of the manual, and nodes of every release may still be running. A section that has moved
// must therefore leave a link with its title on the old page.
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';
import { readDocument } from './support/fences.ts';

/** The pages and sections that the messages, alerts and deployment files of any release name. Never remove an entry. */
const RELEASED: Readonly<Record<string, readonly string[]>> = {
  'docs/deploy.md': ['A lost volume', 'TLS and identities', 'Backups'],
  'docs/embedding.md': ['Collections', 'When a callback fails'],
  'docs/errors.md': [],
  'docs/http.md': [],
  'docs/members.md': ['A new address', 'Add or remove a node'],
  'docs/monitoring.md': ['Metrics'],
  'docs/operations.md': ['A new address', 'Quorum lost'],
  'docs/recovery.md': ['Quorum lost', 'Two histories', 'Volume snapshots'],
  'docs/replicas.md': ['Scaling down to one', 'Unused directories'],
  'docs/schemas.md': ['Types that msgpack lacks'],
  'docs/security.md': ['In ten minutes'],
  'docs/sizing.md': ['Disk', 'Memory'],
  'protocol/PROTOCOL.md': ['Admin requests', 'Direct messages', 'Namespaces', '17.5 Records'],
};

const hasSection = (page: string, title: string): boolean =>
  readDocument(page)
    .split('\n')
    .some((line) => line.startsWith('#') && line.replace(/^#+ /, '') === title);

/** Whether the page has the section, or a link with that title to a page that has it. */
function leadsTo(page: string, title: string): boolean {
  if (hasSection(page, title)) return true;
  return [...readDocument(page).matchAll(/\[([^\]]+)\]\(([\w/.-]+\.md)#/g)].some(
    ([, text, target]) =>
      text === title && hasSection(path.posix.join(path.posix.dirname(page), target!), title),
  );
}

t.test('what released messages name is still there', async (t) => {
  for (const [page, titles] of Object.entries(RELEASED)) {
    t.ok(existsSync(path.join(root, page)), page);
    for (const title of titles) t.ok(leadsTo(page, title), `${page}: ${title}`);
  }
});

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
