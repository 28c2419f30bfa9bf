import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../support/root.ts';

/** A change that breaks a duty. One of the cases of that duty must then fail. */
export interface PlantedBug {
  readonly duty: string;
  readonly name: string;
  /** Relative to the package. */
  readonly file: string;
  /** Text that occurs once in the file. A space matches any white space, so that formatting does not matter. */
  readonly from: string;
  readonly to: string;
}

/** `file` is relative to lib/, and has no extension. */
export function bugsIn(
  duty: string,
  file: string,
  changes: Readonly<Record<string, readonly [from: string, to: string]>>,
): PlantedBug[] {
  return Object.entries(changes).map(([name, [from, to]]) => ({
    duty,
    name,
    file: `lib/${file}.ts`,
    from,
    to,
  }));
}

/** Returns the source of the bug's file with the bug in it. */
export function sourceWith({ file, from, to }: PlantedBug): string {
  const pattern = new RegExp(from.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll(' ', '\\s+'));
  const parts = readFileSync(join(root, file), 'utf8').split(pattern);
  if (parts.length !== 2)
    throw new Error(`${file} contains this text ${parts.length - 1} times instead of once: ${from}`);
  return parts.join(to);
}
