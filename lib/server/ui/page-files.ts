import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import type { DataType } from '../../operations/data-type.ts';
import { loadOnce } from '../load-once.ts';
import { portablePage } from './portable-page.ts';

/** A file of the dashboard, ready to be sent. */
export class PageFile {
  readonly type: string;
  readonly body: Buffer;
  /** Identifies the content, with quotes. */
  readonly etag: string;
  #gzipped: Buffer | null = null;

  constructor(type: string, body: Buffer) {
    this.type = type;
    this.body = body;
    this.etag = `"${createHash('sha256').update(body).digest('base64url').slice(0, 22)}"`;
  }

  /**
   * The compressed body. A file is compressed when a browser first asks for it, which takes less than a millisecond. All
   * of them together would take 6 MB for a moment in every node, and most nodes are never asked.
   */
  get gzipped(): Buffer {
    this.#gzipped ??= gzipSync(this.body);
    return this.#gzipped;
  }
}

const FOLDER = 'lib/server/ui/page';
const PASSING: readonly unknown[] = ['EMFILE', 'ENFILE', 'EIO', 'EAGAIN', 'ENOMEM', 'ETIMEDOUT', 'ESTALE'];
const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/** Reads a file of the package, or its copy in the code if the package has no directory. */
async function read(root: string | null, file: string): Promise<Buffer> {
  return root === null ? Buffer.from(portablePage()[file]!) : readFile(path.resolve(root, file));
}

const loadFolder = loadOnce(async () => {
  const root = await findRoot();
  const names =
    root === null
      ? Object.keys(portablePage()).flatMap((file) =>
          file.startsWith(FOLDER) ? [file.slice(FOLDER.length + 1)] : [],
        )
      : await readdir(path.join(root, FOLDER), { recursive: true });
  const files = names
    .filter((name) => path.extname(name) in TYPES)
    .map(async (name) => {
      const body = await read(root, `${FOLDER}/${name}`);
      return [name.replaceAll(path.sep, '/'), new PageFile(TYPES[path.extname(name)]!, body)] as const;
    });
  return { root, files: await Promise.all(files) };
});

/** A panel imports the page's modules by their place in the package, which is not their place in the browser. */
const PAGE_IMPORT = /(?<=from ')\.\.\/\.\.\/server\/ui\/page\//g;
const panels = new Map<string, PageFile>();

async function loadPanel(root: string | null, file: string): Promise<PageFile> {
  if (!panels.has(file)) panels.set(file, script(String(await read(root, file)).replace(PAGE_IMPORT, '../')));
  return panels.get(file)!;
}

function script(text: string): PageFile {
  return new PageFile(TYPES['.js']!, Buffer.from(text));
}

/**
 * Reads the files of the dashboard by name, such as `panels/maps.js`. An upgrade replaces them under a running node, so
 * they are read only once.
 */
export async function loadPageFiles(types: readonly DataType[]): Promise<ReadonlyMap<string, PageFile>> {
  const { root, files } = await loadFolder();
  const page = new Map(files);
  if (files.length === 0) return page;
  const shown = types.filter(
    ({ panel }) => panel !== undefined && (root !== null || panel in portablePage()),
  );
  for (const { name, panel } of shown) page.set(`panels/${name}.js`, await loadPanel(root, panel!));
  const imports = shown.map(({ name }, i) => `import { panel as p${i} } from './panels/${name}.js';\n`);
  const list = `export const panels = [${shown.map((_, i) => `p${i}`).join(', ')}];\n`;
  return page.set('panels.js', script(imports.join('') + list));
}

/**
 * Returns the package's directory. The folder has the same place in the package and in a checkout. This file is in `dist/`, at a depth that depends on
 * how it was built.
 */
async function findRoot(): Promise<string | null> {
  const here = import.meta.url as string | undefined;
  if (here?.startsWith('file:') !== true) return null;
  for (let at = path.dirname(fileURLToPath(here)); ; at = path.dirname(at)) {
    const found: string[] = await readdir(path.join(at, FOLDER)).catch((error: unknown) => {
      // Throw on a transient error: null is cached, so the dashboard would stay unavailable until a restart.
      if (PASSING.includes((error as NodeJS.ErrnoException).code)) throw error;
      return [];
    });
    if (found.includes('index.html')) return at;
    if (path.dirname(at) === at) return null;
  }
}
