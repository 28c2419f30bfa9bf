// Makes the compiled tests start quickly, in place: node tools/bundle-tests.mjs
//
// Node needs 0.4 s to load the 300 files of tap and 0.7 s for those of lib/, which is longer than most tests take. So each
// of the two becomes one script, which the tests import from build/bundled/. A module still runs only when it is imported.
// This only links modules. It must not change what they do, or tests would not exercise the code that users get.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { asAscii, embedPrograms, isPackage, link } from './bundle.mjs';
import { openBundle } from './open-bundle.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const at = (...names) => path.join(root, 'build', ...names);
const relative = (from, to) => path.relative(from, to).replaceAll(path.sep, '/');
/** What is written names no absolute path, because under Wine the same files have other paths. */
const fromFile = (file, target) => JSON.stringify(`./${relative(path.dirname(file), target)}`);

const project = at('bundled/project.cjs');
// tap leaves what is in such a folder out of its stack traces.
const tap = at('bundled/node_modules/@tapjs/all.cjs');
/** Every node starts this thread, so its modules are in one file, as in the package. */
const logThread = at('bundled/log-worker.js');

const IMPORT =
  /(^(?:import|export) (?:[^\n=]* from )?["']|\bimport\(["'])(tap|tcompare|\.[^"'\n]+\.js)(?=["'])/gm;

/** Points the imports of all tests to build/bundled/. Returns the modules of the project that they name. */
function redirectImports() {
  const modules = new Set();
  for (const name of readdirSync(at('test'), { recursive: true }).filter((name) => name.endsWith('.js'))) {
    const file = at('test', name);
    const folder = path.dirname(file);
    const code = readFileSync(file, 'utf8').replace(IMPORT, (whole, start, specifier) => {
      const isPackage = !specifier.startsWith('.');
      const module = isPackage ? `${specifier}.js` : relative(at(), path.resolve(folder, specifier));
      if (/^(test|\.\.)\//.test(module)) return whole;
      if (!isPackage) modules.add(module);
      return start + relative(folder, at('bundled', module));
    });
    writeFileSync(file, code);
  }
  return [...modules];
}

/**
 * A script has neither `import.meta` nor `import()`, so open-bundle.mjs supplies both. Each module keeps its original
 * location, except that the log thread is loaded from `logThread`.
 */
const moduleScope = (script) => ({
  name: 'module-scope',
  transform: {
    filter: { code: /import\.meta|import\(__rewrite/ },
    handler(code, file) {
      const isInThreadFolder = path.dirname(file) === at('lib/log/thread');
      const place = isInThreadFolder ? path.join(path.dirname(logThread), path.basename(file)) : file;
      return code
        .replaceAll('import(__rewriteRelativeImportExtension(', '__import(__rewriteRelativeImportExtension(')
        .replaceAll('import.meta.url', () => `__urlOf(${fromFile(script, place)})`)
        .replaceAll('import.meta.dirname', () => `__pathOf(${fromFile(script, path.dirname(place))})`);
    },
  },
});

/** Supplies the entry module, and wraps each external package, which the bundler would otherwise load up front. */
const virtualModules = (entry, staysExternal) => ({
  name: 'virtual-modules',
  resolveId: {
    filter: { id: /^[^.]/ },
    handler(id, importer) {
      if (importer === undefined) return '\0entry';
      if (!staysExternal(id)) return null;
      return importer.startsWith('\0') ? { id, external: true } : `\0package:${id}`;
    },
  },
  load: {
    filter: { id: /^\0(entry|package:)/ },
    handler: (id) =>
      id === '\0entry' ? entry : `module.exports = require(${JSON.stringify(id.replace('\0package:', ''))});`,
  },
});

/** Writes a script that exports a function for each of `modules`, which runs that module and returns its exports. */
async function writeScript(script, modules, staysExternal) {
  const loaders = modules.map(
    ([name, from]) => `${JSON.stringify(name)}: () => require(${JSON.stringify(from)})`,
  );
  await build({
    input: 'entry',
    platform: 'node',
    tsconfig: false,
    plugins: [
      virtualModules(`module.exports = { ${loaders.join(', ')} };`, staysExternal),
      moduleScope(script),
    ],
    output: {
      file: script,
      format: 'cjs',
      strict: true,
      keepNames: true,
      comments: false,
      minify: false,
      codeSplitting: false,
    },
  });
  writeFileSync(script, asAscii(readFileSync(script, 'utf8')));
}

/** Writes a module that exports `names` of a module in the script. */
function writeStandIn(script, module, names, footer = '') {
  const file = at('bundled', module);
  const code = `import { openBundle } from ${fromFile(file, path.join(root, 'tools/open-bundle.mjs'))};
const all = openBundle(${JSON.stringify(relative(root, script))})[${JSON.stringify(module)}]();
${names.map((name, i) => `let _${i} = all.${name}; export { _${i} as ${name} };`).join('\n')}\n${footer}`;
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, code);
}

await embedPrograms('build');
await link({ input: at('lib/log/thread/log-worker.js') }, { file: logThread, format: 'es' });
await writeScript(
  project,
  redirectImports().map((module) => [module, at(module)]),
  isPackage,
);
for (const [module, load] of Object.entries(openBundle(project)))
  writeStandIn(project, module, Object.keys(load()));

// test/support/tap.ts must configure the copy of tcompare that tap uses, so both are in one script.
await writeScript(
  tap,
  ['tap', 'tcompare'].map((name) => [`${name}.js`, fileURLToPath(import.meta.resolve(name))]),
  isBuiltin,
);
writeStandIn(tap, 'tcompare.js', ['Has']);
// `setRoot` is for together.mjs.
writeStandIn(tap, 'tap.js', ['default'], 'export function setRoot(t) { _0 = t; }\n');
