// Makes the compiled tests start quickly, in place: node tools/bundle-tests.mjs
//
// Node needs 0.4 s to load the 300 files of tap and 0.7 s for those of lib/, which is longer than most tests take. So each
// of the two becomes one script with V8's compiled code beside it, and the tests import them from build/bundled/. As
// before, a module runs only when something imports it. A third script is the command, for the tests that start it
// by the dozen: see test/support/run-program.ts.
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { writeRequireEntries } from './bundle-library.mjs';
import { asAscii, REPEATABLE_IMPORT } from './bundle.mjs';
import { openBundle } from './open-bundle.mjs';
import { rehearse } from './rehearse.mjs';
import { COMPUTING_FLAGS } from './v8-flags.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const at = (...names) => path.join(root, 'build', ...names);
const relative = (from, to) => path.relative(from, to).replaceAll(path.sep, '/');
const urlOf = (file) => JSON.stringify(pathToFileURL(file).href);
/** What is written names no absolute path, because under Wine the same files have other paths. */
const fromFile = (file, target) => JSON.stringify(`./${relative(path.dirname(file), target)}`);

const project = at('bundled/project.cjs');
const command = at('bundled/command.cjs');
// tap leaves what is in such a folder out of its stack traces.
const tap = at('bundled/node_modules/@tapjs/all.cjs');
const manifest = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8'));

/** Modules are strict, and a script only if it says so. */
const OWN_CODE = { banner: { js: "'use strict';" } };
/** What nearly each start of the command loads, and what needs no files of its own. */
const IN_COMMAND = ['commander', 'pino', 'hono', 'cli-table3'];

const IMPORT = /(^(?:import|export) (?:[^\n=]* from )?["']|\bimport\(["'])(tap|\.[^"'\n]+\.js)(?=["'])/gm;

/** Points the imports of all tests to build/bundled/. Returns the modules of the project that they name. */
function redirectImports() {
  const modules = new Set();
  for (const name of readdirSync(at('test'), { recursive: true }).filter((name) => name.endsWith('.js'))) {
    const file = at('test', name);
    const folder = path.dirname(file);
    const code = readFileSync(file, 'utf8').replace(IMPORT, (whole, start, specifier) => {
      const module = specifier === 'tap' ? 'tap.js' : relative(at(), path.resolve(folder, specifier));
      if (/^(test|\.\.)\//.test(module)) return whole;
      if (specifier !== 'tap') modules.add(module);
      return start + relative(folder, at('bundled', module));
    });
    writeFileSync(file, code);
  }
  return [...modules];
}

/** Lets each module believe that it is where it was. The log thread is taken from the command, which has it as one file. */
const places = (script) => ({
  name: 'places',
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.js$/ }, ({ path: file }) => {
      const place = path.dirname(file) === at('lib/log/thread') ? at('bin/parts', path.basename(file)) : file;
      const contents = readFileSync(file, 'utf8')
        // It would load a second copy of the parts, from outside the script.
        .replaceAll(REPEATABLE_IMPORT, 'import(')
        // A user's module, which `require` could not load.
        .replaceAll('import(__rewriteRelativeImportExtension(', '__import(__rewriteRelativeImportExtension(')
        // A node of a test ends before optimized code pays, and tune-v8.ts would have it spend a third of its time on that.
        .replace(/--(interrupt-budget|invocation-count-for-turbofan)=\d+/g, (flag) => `${flag}00`)
        // The nodes of `local up`.
        .replace('`../cordwood.${extension}`', (own) =>
          script === command ? "'../../bundled/bin/cordwood.js'" : own,
        )
        .replaceAll('import.meta.url', () => `__urlOf(${fromFile(script, place)})`)
        .replaceAll('import.meta.dirname', () => `__pathOf(${fromFile(script, path.dirname(place))})`);
      return { contents };
    }),
});

/** `const f = __name(…, "f")` or `f: __name(…, "f")`, in one line or up to the next with the same indent. */
const NAMED_VALUE =
  /^( +)((?:const ([\w$]+?)\d* =|([\w$#]+)(?: =|:)) )\/\* @__PURE__ \*\/ __name\((.*|.*\n(?:\1 .*\n)*\1\}.*), "\3\4"\)(?=[,;]?$)/gm;

/**
 * esbuild sets the name of each closure whenever one is made, which costs nodes 3 % of their time. Most have that name anyway,
 * apart from a number that the bundler has added to a local variable.
 */
function withoutNeedlessNames(code) {
  const less = code.replace(NAMED_VALUE, '$1$2$5');
  return less === code ? code.replace(/^ +__name\(([\w$]+), "\1"\);$/gm, '') : withoutNeedlessNames(less);
}

/** Writes a script that exports a function for each of `modules`, which runs that module and returns its exports. */
async function writeScript(script, modules, options = {}) {
  const loaders = modules.map(
    ([name, from]) => `${JSON.stringify(name)}: () => require(${JSON.stringify(from)})`,
  );
  const { warnings } = await build({
    stdin: { contents: `module.exports = { ${loaders.join(', ')} };`, resolveDir: at() },
    outfile: script,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    keepNames: true,
    supported: { 'dynamic-import': false },
    plugins: [places(script)],
    ...options,
  });
  if (warnings.length > 0) throw new Error(`${script} would not do what its modules do`);
  const code = withoutNeedlessNames(readFileSync(script, 'utf8'));
  writeFileSync(
    script,
    asAscii(`(function (module, exports, require, __pathOf, __urlOf, __import) {${code}\n})`),
  );
}

/** Writes a module that exports `names` of a module in the script. */
function writeStandIn(script, module, names, { preload = [], use = '', last = '' } = {}) {
  const file = at('bundled', module);
  const tool = (name) => fromFile(file, path.join(root, 'tools', name));
  const code = `${preload.map((name) => `import ${tool(name)};\n`).join('')}import { openBundle } from ${tool('open-bundle.mjs')};
const all = openBundle(${JSON.stringify(relative(root, script))}, ${use}).modules[${JSON.stringify(module)}]();
${names.map((name, i) => `let _${i} = all.${name}; export { _${i} as ${name} };`).join('\n')}\n${last}`;
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, code);
}

/** Writes the command as it is shipped, but with its parts in one script. */
async function writeCommand() {
  const parts = readdirSync(at('bin/parts')).filter(
    (name) => name.endsWith('.js') && name !== 'log-worker.js',
  );
  const packages = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies });
  await writeScript(
    command,
    [['bin/cordwood.js', './bin/cordwood.js'], ...parts.map((name) => [name, `./bin/parts/${name}`])],
    { ...OWN_CODE, external: packages.filter((name) => !IN_COMMAND.includes(name)), ignoreAnnotations: true },
  );
  writeStandIn(command, 'bin/cordwood.js', [], {
    use: "/^(start$|--id)/.test(process.argv[2]) ? 'node' : 'client'",
  });
}

const entryPoints = Object.values(manifest.exports).flatMap(
  (entry) => entry.default?.replace('./dist/', '') ?? [],
);
const modules = [...new Set([...redirectImports(), ...entryPoints])];
await writeScript(
  project,
  modules.map((module) => [module, `./${module}`]),
  { ...OWN_CODE, packages: 'external' },
);
for (const [module, load] of Object.entries(openBundle(project).modules))
  writeStandIn(project, module, Object.keys(load()));
await writeCommand();
for (const directory of ['build', 'build/bundled']) writeRequireEntries(directory);

await writeScript(tap, [['tap.js', fileURLToPath(import.meta.resolve('tap'))]]);
writeStandIn(tap, 'tap.js', ['default'], {
  preload: ['without-async-hooks.mjs'],
  // For together.mjs.
  last: 'export function setRoot(t) { _0 = t; }\n',
});
// Loading tap begins a test, so another process does that.
const warmUp = `import t from ${urlOf(at('bundled/tap.js'))};
import { openBundle } from ${urlOf(path.join(root, 'tools/open-bundle.mjs'))};
await t.test('warm up', async (t) => t.match({ a: [1] }, { a: [1] }));
openBundle(${JSON.stringify(tap)}).saveCode();
const project = openBundle(${JSON.stringify(project)});
for (const load of Object.values(project.modules)) load();
project.saveCode();`;
await Promise.all(
  [[], COMPUTING_FLAGS].map((flags) =>
    promisify(execFile)(process.execPath, [...flags, '--input-type=module', '--eval', warmUp]),
  ),
);
await rehearse(root, { project, command });
