import path from 'node:path';
import { shellCommand } from '../util/text.ts';

/** Returns how this command was called, so that printed commands can be pasted. */
export function ownCommand(): string {
  const script = process.argv[1] ?? 'cordwood';
  // npx runs programs from a directory that is not in the shell's path.
  if (path.basename(script) === 'cordwood')
    return process.env['npm_command'] === 'exec' ? 'npx cordwood' : 'cordwood';
  return shellCommand('node', shortPathOf(script));
}

function shortPathOf(script: string): string {
  try {
    const near = path.relative(process.cwd(), script);
    return near.startsWith('..') ? script : near;
  } catch {
    // The working directory has been removed, and that may be the very message to print.
    return script;
  }
}

/** Adapts commands in a node's text so that they can be pasted: `cordwood` may not be in the shell's path. */
export function withOwnCommand(text: string): string {
  const own = ownCommand();
  return own === 'cordwood'
    ? text
    : text.replace(
        /\bcordwood (?=(?:member|recover|inspect|explain|start|members|status|cert|reload) )/g,
        () => `${own} `,
      );
}
