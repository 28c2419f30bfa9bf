// Runs the bundler. As a program, it puts the tests' copy of the command into few files, in place: node tools/bundle.mjs build
// Node takes a third of a millisecond for each file that it loads, and a node needs 230 of ours: bundled it is up after
// 0.3 s, not 0.45. The files that the command is made of stay as they are. bundle-library.mjs bundles what is published.
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('..', import.meta.url));
export const canBundle = existsSync(path.join(root, 'node_modules/rolldown'));

/** Hands the compiler's source maps to the bundler, so that the bundle's own lead to lib/, not to compiled files. */
const compiledMaps = {
  name: 'compiled-maps',
  load(id) {
    if (id.includes('\0') || !existsSync(`${id}.map`)) return null;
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

/**
 * Creates a plugin that fails the build unless one of its hooks has called `applied`. A new version of the bundler, or a
 * renamed file, would otherwise disable the plugin silently.
 */
export function mustApply(name, hooksFor) {
  let isApplied = false;
  return {
    name,
    ...hooksFor(() => (isApplied = true)),
    generateBundle() {
      if (!isApplied) this.error(`the rewrite ${name} matched nothing: update its pattern, or remove it`);
    },
  };
}

/**
 * A plugin that changes the text of each chunk, and must change at least one. `change` makes one kind of replacement, so
 * that a pattern that matches cannot hide one that does not. It must not move lines if the output has source maps.
 */
export const rewrite = (change) =>
  mustApply(change.name, (applied) => ({
    renderChunk(original, chunk) {
      const code = change(original, chunk);
      if (code !== original) applied();
      return { code, map: null };
    },
  }));

/** Not a `rewrite`, because a chunk may be ASCII already. */
const ascii = { name: 'ascii', renderChunk: (code) => ({ code: asAscii(code), map: null }) };

/** The bundler declares classes with `var`, which optimized code must load and check at every use. */
const withConstantClasses = (code) => code.replace(/^var (?=[\w$]+ = class\b)/gm, 'const ');

/**
 * Turns what a chunk imports from the others, and what it exports, into plain constants. V8 keeps each such name in a cell,
 * which even optimized code loads and checks at every use: `PAGE_BYTES` is then no number that it can compute with. The
 * linter rules out circles of imports, in which a name could be read too early.
 */
const constants = () => [noExportedVariables, rewrite(withImportedConstants), rewrite(withExportedConstants)];
export const noExportedVariables = {
  name: 'no-exported-variables',
  transform: {
    filter: { code: /\bexport let / },
    handler(code) {
      if (/^export let /m.test(code))
        this.error('other chunks would not see changes of an exported variable');
    },
  },
};
const pairsOf = (list) => list.split(', ').map((one) => [one.split(' ')[0], one.split(' ').at(-1)]);
const each = (list, text) => pairsOf(list).map(text).join(', ');
const withImportedConstants = (code) =>
  code.replace(/^import \{ (.+) \} from ("\..+");$/gm, (_, list, file) => {
    const cells = each(list, ([outer, inner]) => `${outer} as in$${inner}`);
    return `import { ${cells} } from ${file}; const ${each(list, ([, inner]) => `${inner} = in$${inner}`)};`;
  });
const withExportedConstants = (code) =>
  code.replace(/^export \{ (.+) \};$/gm, (_, list) => {
    const cells = each(list, ([inner, outer]) => `out$${outer} = ${inner}`);
    return `const ${cells}; export { ${each(list, ([, outer]) => `out$${outer} as ${outer}`)} };`;
  });

/** The modules whose `import()` runs when the node is up already. */
const LOADS_LATE = /[\\/](load-protocols|protocol-imports|node-routes|live-stream)\.js$/;
const CAN_REQUIRE = 'process.features.require_module && !process.versions.bun && !process.versions.deno';
const REQUIRE = "process.getBuiltinModule('node:module').createRequire(import.meta.url)";
/** What takes the place of their `import(`. */
const REPEATABLE_IMPORT = `(async (file) => ${CAN_REQUIRE} ? ${REQUIRE}(file) : import(file))(`;

/**
 * Loads their imports with `require`. Node remembers a failed `import()` until the process ends, so a moment of EIO or EMFILE
 * would cost a node HTTP or RESP. It forgets a failed `require`. The library cannot do this: bundlers would not find the files.
 */
const repeatable = () =>
  mustApply('repeatable', (applied) => ({
    transform: (code, id) =>
      LOADS_LATE.test(id) ? { code: code.replace(/\bimport\(["'][^)]+\)/g, '__late($&)'), map: null } : null,
    renderChunk(code) {
      if (code.includes('__late(import(')) applied();
      return {
        code: code.replaceAll('__late(import(', `(${REPEATABLE_IMPORT}`).replaceAll('__late(', '('),
        map: null,
      };
    },
  }));

/** Whatever the bundler remarks about the code would be a fault of the package. */
function refuse(level, log) {
  if (!['PLUGIN_TIMINGS', 'INEFFECTIVE_DYNAMIC_IMPORT'].includes(log.code))
    throw new Error(`${level}: ${log.message}`);
}

/** Every thread needs this package, and would load its 17 files. Others stay outside, so that users can audit and patch them. */
const BUNDLED = '@msgpack/msgpack';
/** Returns the folder of the other package that has `file`, if any. Cordwood itself may be built below node_modules. */
const packageOf = (file) =>
  /^.*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/
    .exec(file)
    ?.find((folder) => path.basename(folder) !== 'cordwood');

export const isPackage = (id) => !/^[.\0]/.test(id) && !path.isAbsolute(id);
export const isExternal = (id, importer = root) =>
  isPackage(id) && (isBuiltin(id) || !(id === BUNDLED || packageOf(importer) !== undefined));

/** Lets bundled CommonJS packages load Node's own modules from an ES module, which has no `require`. Some shadow `process`. */
const builtInsOfPackages = {
  name: 'built-ins-of-packages',
  transform: {
    filter: { id: /node_modules/, code: /require\(/ },
    handler: (code) => ({
      code: code.replace(/(?<![\w$.])require\((["'])([\w:/]+)\1\)/g, (call, _, name) =>
        isBuiltin(name) ? `globalThis.process.getBuiltinModule('${name}')` : call,
      ),
      map: null,
    }),
  },
};

/** A licence goes where its package does. */
function licences({ moduleIds }) {
  const comments = [...new Set(moduleIds.flatMap((id) => packageOf(id) ?? []))].map((folder) => {
    const read = (file) => readFileSync(path.join(folder, file), 'utf8');
    const licence = read(readdirSync(folder).find((file) => /^licen[cs]e/i.test(file)));
    return `/*\n${JSON.parse(read('package.json')).name}:\n${licence}*/`;
  });
  return asAscii(comments.join('\n'));
}

/** Runs the bundler, and returns its chunks. They are written if `output` names a place. */
export async function link({ plugins = [], hasClasses = true, ...input }, output) {
  const { build } = await import('rolldown');
  const result = await build({
    platform: 'node',
    tsconfig: false,
    resolve: { mainFields: ['module', 'main'] },
    external: isExternal,
    onLog: refuse,
    ...input,
    plugins: [builtInsOfPackages, ...plugins, hasClasses && rewrite(withConstantClasses), ascii],
    write: 'dir' in output || 'file' in output,
    output: {
      strict: output.format === 'cjs',
      keepNames: true,
      minify: false,
      comments: false,
      postBanner: licences,
      sourcemapExcludeSources: true,
      ...output,
    },
  });
  const chunks = result.output.filter(({ type }) => type === 'chunk');
  refuseCircles(chunks);
  return chunks;
}

/** A chunk copies its imports into constants, so what it imports must have run to its end before. */
function refuseCircles(chunks) {
  const waiting = new Map(chunks.map(({ fileName, imports }) => [fileName, imports]));
  while (waiting.size > 0) {
    const ready = [...waiting].filter(([, imports]) => !imports.some((name) => waiting.has(name)));
    if (ready.length === 0)
      throw new Error(`some of these import each other: ${[...waiting.keys()].join(', ')}`);
    for (const [name] of ready) waiting.delete(name);
  }
}

/** Returns the program that begins with the code `start` as one text. A thread that runs it needs no files. */
export async function programText(start, { plugins = [], ...options } = {}) {
  const text = {
    name: 'text',
    resolveId: { filter: { id: /^start$/ }, handler: (id) => id },
    load: { filter: { id: /^start$/ }, handler: () => start },
  };
  const input = { input: 'start', external: isBuiltin, ...options, plugins: [text, ...plugins] };
  const [{ code }] = await link(input, { format: 'cjs', codeSplitting: false, dynamicImportInCjs: false });
  return code;
}

/** The start of a thread that gives one task to the default export of `file`: see `newPlainThread`. */
export const serving = (file) => `import serve, { prepareThread } from ${JSON.stringify(file)};
import { workerData as control } from 'node:worker_threads';
control.on('message', function receive(task) {
  if (task === 'prepare') return control.postMessage(prepareThread());
  control.off('message', receive);
  serve(task).then(() => control.postMessage(null));
});`;

/** Writes a thread's program into `file` as the text `name`. The map of `file` would no longer fit. */
function embed(program, file, name) {
  writeFileSync(file, `export const ${name} = ${JSON.stringify(program)};\n`);
  rmSync(`${file}.map`, { force: true });
}

/** Embeds the programs of the threads that may start long after the process. */
export async function embedPrograms(directory) {
  const at = (name) => path.resolve(root, directory, name);
  for (const name of ['snapshot', 'page']) {
    const program = await programText(serving(at(`lib/log/thread/${name}-worker.js`)));
    embed(program, at(`lib/log/thread/${name}-program.js`), `${name}Program`);
  }
  const json = await programText('', { input: at('lib/server/http/json/json-worker.js') });
  embed(json, at('lib/server/http/json/json-program.js'), 'jsonProgram');
}

/** Bundles `bin/cordwood.js` of a directory that the compiler has just written. */
export async function bundle(directory) {
  const at = (name) => path.resolve(root, directory, name);
  await embedPrograms(directory);
  const sourcemap = hasMaps(at);
  const maps = sourcemap ? [compiledMaps] : [];
  rmSync(at('bin/parts'), { recursive: true, force: true });
  const chunks = await link(
    {
      // The second is named so that nothing that it needs ends up in the first, which waits for it.
      input: { cordwood: at('bin/cordwood.js'), 'parts/main': at('bin/main.js') },
      preserveEntrySignatures: 'strict',
      plugins: [...maps, ...constants(), repeatable()],
    },
    { dir: at('bin'), format: 'es', chunkFileNames: 'parts/[name].js', sourcemap },
  );
  // The log thread's file is found by its name beside whoever starts it. If it shared files with the command, it would
  // load a dozen, on a start that waits for it.
  await link(
    { input: at('lib/log/thread/log-worker.js'), plugins: maps },
    { file: at('bin/parts/log-worker.js'), format: 'es', sourcemap },
  );
  const early = chunks.find(({ imports }) => imports.includes('cordwood.js'));
  // That file waits for the command, and would be waited for: the process would end with nothing done.
  if (early !== undefined) throw new Error(`${early.fileName} imports cordwood.js`);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await bundle(process.argv[2]);
