import { readFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../../support/root.ts';

export const readme: string = readFileSync(path.join(root, 'test', 'sim', 'README.md'), 'utf8');

/** The items of the list under a heading of the simulator's README, each on one line. */
export function itemsUnder(heading: string): string[] {
  const start = readme.indexOf(`\n${heading}\n`);
  if (start === -1) throw new Error(`README.md has no heading "${heading}"`);
  const [section] = readme.slice(start + 1 + heading.length).split(/\n#+ /);
  const items = section!.split(/\n- /).slice(1);
  return items.map((item) => item.split('\n\n')[0]!.trim().replace(/\s+/g, ' '));
}
