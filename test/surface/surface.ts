import { readFileSync } from 'node:fs';
import path from 'node:path';
import { ExitCode } from '../../lib/command-line/exit-codes.ts';
import * as wire from '../../protocol/constants.ts';
import * as published from '../../protocol/index.ts';
import { ErrorCodes } from '../../protocol/errors.ts';
import { emitPublishedTypes } from '../published-types.ts';
import { readCommandPage } from '../docs/support/command-page.ts';
import { root } from '../support/root.ts';
import { readApi, type PublishedApi } from './published-api.ts';

/** Everything that programs, scripts and dashboards of users can name. */
export interface Surface {
  readonly api: PublishedApi;
  /** Options by command, with `=` behind those that take a value. */
  readonly commands: Readonly<Record<string, readonly string[]>>;
  readonly environment: readonly string[];
  readonly exitCodes: Readonly<Record<string, number>>;
  readonly errorCodes: readonly string[];
  /** `GET /v1/status`, as a request would name it. */
  readonly routes: readonly string[];
  /** Type by name. */
  readonly metrics: Readonly<Record<string, string>>;
  /** Numbers of the wire: `Kind.command`. */
  readonly wire: Readonly<Record<string, number>>;
}

/** Reads the surface of these sources. `scratch` is an empty directory. */
export function readSurface(metrics: Surface['metrics'], scratch: string): Surface {
  const help = readCommandPage();
  const http = readFileSync(path.join(root, 'docs/http.md'), 'utf8');
  return {
    api: publishedApi(scratch),
    commands: commandsOf(help),
    environment: [...new Set(help.match(/\$CORDWOOD_\w+/g))].map((name) => name.slice(1)).sort(),
    exitCodes: ExitCode,
    errorCodes: [...ErrorCodes].sort(),
    // Another test holds the table of this page against the routes.
    routes: [...http.matchAll(/^\| `((?:GET|PUT|POST|DELETE) \/[^`]*)`/gm)].map(([, route]) => route!).sort(),
    metrics,
    wire: numbersOf({ ...wire, ...published }),
  };
}

function publishedApi(scratch: string): PublishedApi {
  emitPublishedTypes(scratch);
  const manifest = JSON.parse(readFileSync(path.join(scratch, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { types: string }>;
  };
  const entries = new Map<string, string>();
  for (const [name, target] of Object.entries(manifest.exports))
    if (typeof target !== 'string') entries.set(`cordwood${name.slice(1)}`, path.join(scratch, target.types));
  return readApi(entries, path.join(root, 'node_modules/@types'));
}

/** The page holds what `--help` prints, command by command; another test keeps it so. */
function commandsOf(page: string): Surface['commands'] {
  const sections = page.split(/^## (?=cordwood)/m).slice(1);
  return Object.fromEntries(
    sections.map((section) => {
      const flags = [...section.matchAll(/^ {2}(?:-\w, )?(--[\w-]+)( [<[])?/gm)];
      return [
        section.slice(0, section.indexOf('\n')),
        flags.map(([, flag, value]) => `${flag}${value ? '=' : ''}`),
      ];
    }),
  );
}

function numbersOf(module: Readonly<Record<string, unknown>>): Surface['wire'] {
  const numbers: [string, number][] = [];
  for (const [name, value] of Object.entries(module)) {
    if (typeof value === 'number') numbers.push([name, value]);
    if (typeof value !== 'object' || value === null || value instanceof Uint8Array) continue;
    for (const [key, item] of Object.entries(value))
      if (typeof item === 'number') numbers.push([`${name}.${key}`, item]);
  }
  return Object.fromEntries(numbers);
}
