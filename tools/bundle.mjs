// Puts the compiled command into few files, in place: node tools/bundle.mjs dist
// Node takes a third of a millisecond for each file that it loads, and a node needs 230 of ours: bundled it is up after
// 0.3 s, not 0.45. The library stays as it was compiled, and so do the files that the command is made of.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));

/** Hands the compiler's source maps to the bundler, so that the bundle's own lead to lib/, not to compiled files. */
const compiledMaps = {
  name: 'compiled-maps',
  load(id) {
    if (!existsSync(`${id}.map`)) return null;
    return { code: readFileSync(id, 'utf8'), map: JSON.parse(readFileSync(`${id}.map`, 'utf8')) };
  },
};

/** The build for tests has source maps. The package has neither them nor the sources. */
const hasMaps = (at) => existsSync(at('bin/main.js.map'));

/**
 * Writes characters beyond ASCII as escapes. Node keeps the text of each file in memory, and one `…` in it, if only in a
 * comment, makes each of its characters take two bytes: 3.6 MB for a node, not 1.8.
 */
export const asAscii = (code) =>
  code.replace(/[^\0-\x7f]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
const ascii = { name: 'ascii', renderChunk: (code) => ({ code: asAscii(code), map: null }) };

/**
 * Turns what a chunk imports from the others, and what it exports, into plain constants. V8 keeps each such name in a cell,
 * which even optimized code loads and checks at every use: `PAGE_BYTES` is then no number that it can compute with. The
 * linter rules out circles of imports, in which a name could be read too early.
 */
function withConstantBindings(code) {
  const pairsOf = (list) => list.split(', ').map((one) => [one.split(' ')[0], one.split(' ').at(-1)]);
  const each = (list, text) => pairsOf(list).map(text).join(', ');
  return code
    .replace(/^import \{ (.+) \} from ('\..+');$/gm, (_, list, file) => {
      const cells = each(list, ([outer, inner]) => `${outer} as in$${inner}`);
      return `import { ${cells} } from ${file}; const ${each(list, ([, inner]) => `${inner} = in$${inner}`)};`;
    })
    .replace(/^export \{ (.+) \};$/gm, (_, list) => {
      const cells = each(list, ([inner, outer]) => `out$${outer} = ${inner}`);
      return `const ${cells}; export { ${each(list, ([, outer]) => `out$${outer} as ${outer}`)} };`;
    });
}
const constants = {
  name: 'constants',
  transform(code) {
    if (/^export let /m.test(code)) this.error('other chunks would not see changes of an exported variable');
  },
  renderChunk: (code) => ({ code: withConstantBindings(code), map: null }),
};

/** The modules whose `import()` runs when the node is up already. */
const LOADS_LATE = /[\\/](load-protocols|protocol-imports|node-routes|live-stream)\.js$/;
const CAN_REQUIRE = 'process.features.require_module && !process.versions.bun && !process.versions.deno';
const REQUIRE = "process.getBuiltinModule('node:module').createRequire(import.meta.url)";
/** What takes the place of their `import(`. */
export const REPEATABLE_IMPORT = `(async (file) => ${CAN_REQUIRE} ? ${REQUIRE}(file) : import(file))(`;

/**
 * Loads their imports with `require`. Node remembers a failed `import()` until the process ends, so a moment of EIO or EMFILE
 * would cost a node HTTP or RESP. It forgets a failed `require`. The library cannot do this: bundlers would not find the files.
 */
const repeatable = {
  name: 'repeatable',
  renderDynamicImport: ({ moduleId }) =>
    LOADS_LATE.test(moduleId) ? { left: REPEATABLE_IMPORT, right: ')' } : null,
};

/** Circles of imports are the lint's business; everything else that the bundler remarks would be a fault of the package. */
function refuse(level, log) {
  // The compiler's helper for `import(variable)` looks for a copy of itself in `this`, and does without.
  if (log.code === 'THIS_IS_UNDEFINED' && log.frame?.includes('var __rewriteRelativeImportExtension')) return;
  if (log.code !== 'CIRCULAR_DEPENDENCY') throw new Error(`${level}: ${log.message}`);
}

const PACKED = '@msgpack/msgpack';
const packedAt = path.join(root, 'node_modules', PACKED);

/** Takes the one package into the bundles that all threads need: it has 17 files, and each thread would load them. */
const packed = {
  name: 'packed',
  resolveId(id) {
    if (id !== PACKED) return null;
    return path.join(packedAt, JSON.parse(readFileSync(path.join(packedAt, 'package.json'), 'utf8')).module);
  },
};

/** The licence goes where the package does. */
function banner({ moduleIds }) {
  if (!moduleIds.some((id) => id.startsWith(packedAt))) return '';
  return `/*\n${PACKED}:\n${readFileSync(path.join(packedAt, 'LICENSE'), 'utf8')}*/`;
}

/**
 * Writes a thread's program, which begins with the code `start`, into `file` as the text `name`. So the thread needs no
 * files when it starts. The map of `file` would no longer fit.
 */
async function embedProgram(rollup, start, file, name) {
  const text = {
    name: 'text',
    resolveId: (id) => (id === 'start' ? id : null),
    load: (id) => (id === 'start' ? start : null),
  };
  const bundled = await rollup({
    input: 'start',
    plugins: [text, packed, ascii],
    external: isBuiltin,
    onLog: refuse,
  });
  const { output } = await bundled.generate({ format: 'cjs', banner });
  await bundled.close();
  writeFileSync(file, `export const ${name} = ${JSON.stringify(output[0].code)};\n`);
  rmSync(`${file}.map`, { force: true });
}

/**
 * Writes the command's log thread as one file. If it shared files with the command, it would load a dozen, on a start that waits
 * for it.
 */
async function bundleLogThread(rollup, at) {
  const bundled = await rollup({
    input: at('lib/log/thread/log-worker.js'),
    plugins: [compiledMaps, packed, ascii],
    external: isBuiltin,
    onLog: refuse,
  });
  await bundled.write({
    file: at('bin/parts/log-worker.js'),
    format: 'es',
    banner,
    sourcemap: hasMaps(at),
    sourcemapExcludeSources: true,
  });
  await bundled.close();
}

/**
 * Bundles `bin/cordwood.js` of a directory that the compiler has just written. Without the bundler (an install without
 * development dependencies) the command stays as it is, which works as well.
 */
export async function bundle(directory) {
  if (!existsSync(path.join(root, 'node_modules/@rollup/wasm-node'))) return;
  const { rollup } = await import('@rollup/wasm-node');
  const at = (name) => path.join(root, directory, name);
  for (const name of ['snapshot', 'page']) {
    const start = `import serve from ${JSON.stringify(at(`lib/log/thread/${name}-worker.js`))};
import { parentPort } from 'node:worker_threads';
parentPort.once('message', (task) => serve(task).then(() => parentPort.postMessage(null)));`;
    await embedProgram(rollup, start, at(`lib/log/thread/${name}-program.js`), `${name}Program`);
  }
  const json = `import ${JSON.stringify(at('lib/server/http/json/json-worker.js'))};`;
  await embedProgram(rollup, json, at('lib/server/http/json/json-program.js'), 'jsonProgram');
  const bundled = await rollup({
    // The second is named so that nothing that it needs ends up in the first, which waits for it.
    input: { cordwood: at('bin/cordwood.js'), 'parts/main': at('bin/main.js') },
    plugins: [compiledMaps, packed, ascii, constants, repeatable],
    external: (id) => id !== PACKED && !id.startsWith('.') && !path.isAbsolute(id),
    onLog: refuse,
  });
  rmSync(at('bin/parts'), { recursive: true, force: true });
  const { output } = await bundled.write({
    dir: at('bin'),
    format: 'es',
    entryFileNames: '[name].js',
    chunkFileNames: 'parts/[name].js',
    // A thread is to load what it needs, not what the parts that it needs could load.
    hoistTransitiveImports: false,
    banner,
    sourcemap: hasMaps(at),
    sourcemapExcludeSources: true,
  });
  await bundled.close();
  // The thread's file is found by its name beside whoever starts it, which is in `parts`, too.
  await bundleLogThread(rollup, at);
  const early = output.find(({ imports }) => imports?.includes('cordwood.js'));
  // That file waits for the command, and would be waited for: the process would end with nothing done.
  if (early !== undefined) throw new Error(`${early.fileName} imports cordwood.js`);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await bundle(process.argv[2]);
