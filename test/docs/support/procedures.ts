import { type Fence, type Section, section } from './fences.ts';

/** The procedures of the manual that need several hosts, with their pages. secured-setup.slow.test.ts follows them. */
const PAGES = {
  systemd: 'docs/deploy.md',
  'In ten minutes': 'docs/security.md',
  'Secure a running cluster': 'docs/security.md',
  'Change a token': 'docs/security.md',
  'Client certificates': 'docs/security.md',
  'Renew certificates': 'docs/security.md',
  'Change the CA': 'docs/security.md',
  'Disable TLS and tokens': 'docs/security.md',
  'Embedded nodes': 'docs/security.md',
  'Log in': 'docs/dashboard.md',
  'Add or replace a host': 'docs/members.md',
  'Remove a host': 'docs/members.md',
  'Restore on separate hosts': 'docs/backup.md',
} as const;

export type Title = keyof typeof PAGES;

export function procedure(title: Title): Section {
  return section(PAGES[title], title);
}

const blocks = (Object.keys(PAGES) as Title[]).flatMap((title) => procedure(title).blocks);

export function isOfProcedure({ file, line }: Fence): boolean {
  return blocks.some((block) => block.file === file && block.line === line);
}
