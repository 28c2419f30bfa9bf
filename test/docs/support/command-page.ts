import { readDocument } from './fences.ts';

/** Stands for the connection options in the help of a command. */
export const CONNECTION_MARK = '  [connection options]\n';

/** Returns docs/commands.md with the connection options written out in each command. */
export function readCommandPage(): string {
  const page = readDocument('docs/commands.md');
  const [, options] = /^## Connection options\n[^]*?```\n([^]*?)```/m.exec(page)!;
  return page.replaceAll(CONNECTION_MARK, () => options!);
}
