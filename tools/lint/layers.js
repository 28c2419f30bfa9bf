/**
 * The layers, as a lint rule. Imports go down `LAYERS` and never up or sideways. Type-only imports and `import()` count
 * like any other.
 *
 * - The engine is everything up to lib/client. So it knows no data type and no server, and neither does the server.
 * - The files directly in lib are the entry points of the package. They are above all of its folders.
 * - lib/core imports nothing outside lib/core, not even Node's own modules. protocol may import only types from it.
 * - The folders in `PURE` import no package, and of Node's own modules only those in `PURE_MODULES`.
 * - Only the layers in `ANY_PACKAGE` may use other packages than `LIBRARY_PACKAGES`.
 * - Within lib/server, imports go down `SERVER_LAYERS`. So no protocol knows another, and what they share knows none.
 * - Within lib/node, imports go down `NODE_LAYERS`.
 * - A data type imports from another one only if `TYPE_NEEDS` says so. The others can be deleted with their folders.
 * - Extensions are optional. In lib, only the entry points and lib/built-in, which assembles the default machine and
 *   client, import one.
 * - The driver has every component of a node, and a `layer.ts` has those of its layer. A component that knew one of them
 *   could reach all others, so each gets what it uses instead: in lib, only the files in `KNOW_THE_DRIVER` import them.
 */
import path from 'node:path';

/** From the bottom. */
const LAYERS = [
  'lib/core',
  'protocol',
  'lib/util',
  'lib/bytes',
  'lib/log',
  'lib/transport',
  'lib/machine',
  'lib/backup',
  'lib/node',
  'lib/client',
  'lib/work-health',
  'lib/operations',
  'lib/server',
  'lib/command-line',
  'lib/data',
  'lib/extensions/bullmq',
  'lib/extensions/workflows',
  'lib/built-in',
  'lib/restore',
  'lib/extensions/dapr',
  'lib/extensions/adapters',
  'lib/testing',
  'bin',
];
const RANK = new Map(LAYERS.map((layer, rank) => [layer, rank]));

/** The folders and files of lib/server, from the bottom. Its other loose files are helpers below all of these. */
const SERVER_LAYERS = [
  ['conversions', 'tls'],
  ['memory'],
  ['routes'],
  ['audit'],
  ['access'],
  ['metrics', 'overview', 'ui'],
  ['server-options.ts'],
  ['connections'],
  ['arrivals'],
  ['binary', 'http', 'resp'],
  ['load-protocols.ts'],
  ['server.ts'],
];

/** The folders and files of lib/node, from the bottom. */
const NODE_LAYERS = [
  '0-base',
  '1-sensors',
  '2-batch-writes',
  '3-apply-writes',
  '4-serve-requests',
  '5-leadership',
  '6-maintenance',
  '7-repair',
  '8-api',
  '9-turns',
  'start',
  'optional',
  'node-internals.ts',
  'node.ts',
  'index.ts',
];

const ENGINE = 'lib/engine.ts';
const ENTRY_POINT = /^lib\/[\w-]+\.ts$/;
const TYPE_LAYERS = ['lib/data', 'lib/extensions/bullmq', 'lib/extensions/workflows'];
const TYPE_NEEDS = new Map([
  ['maps', ['locks', 'transactions']],
  ['counters', ['transactions']],
  ['queues', ['transactions']],
  ['stacks', ['locks', 'transactions']],
  ['workflows', ['maps', 'queues', 'transactions']],
  ['web', ['counters', 'maps']],
]);

const LIBRARY_PACKAGES = new Set(['@msgpack/msgpack', 'aws4fetch', 'piscina']);
const ANY_PACKAGE = new Set([
  'bin',
  'lib/server',
  'lib/command-line',
  'lib/extensions/dapr',
  'lib/extensions/adapters',
]);
const PURE = ['lib/bytes/', 'lib/data/crdts/state/'];
const PURE_MODULES = new Set(['node:buffer']);
const KNOW_THE_DRIVER =
  /^lib\/node\/(node|node-internals|[\w-]+\/layer|9-turns\/(driver|turn|peer-events))\.ts$/;

/** Layer of a path relative to the root, 'entry' for an entry point, undefined outside the layers. */
function layerOf(file) {
  if (ENTRY_POINT.test(file)) return 'entry';
  const parts = file.split('/');
  if (parts[0] === 'bin' || parts[0] === 'protocol') return parts[0];
  if (parts[0] !== 'lib') return undefined;
  if (parts[1] === 'extensions') return `lib/extensions/${parts[2]}`;
  return `lib/${parts[1]}`;
}

const isExtension = (layer) => layer.startsWith('lib/extensions/');

function packageOf(specifier) {
  const parts = specifier.split('/');
  return specifier.startsWith('@') ? parts.slice(0, 2).join('/') : parts[0];
}

function checkPackage(file, specifier, typeOnly) {
  const from = layerOf(file);
  if (from === 'lib/core') return `lib/core imports nothing outside lib/core ('${specifier}')`;
  const pure = PURE.find((folder) => file.startsWith(folder));
  if (pure !== undefined)
    return PURE_MODULES.has(specifier) ? undefined : `${pure} is pure, and does not import '${specifier}'`;
  if (specifier.startsWith('node:')) return undefined;
  const name = packageOf(specifier);
  if (name === 'cordwood') return `import '${specifier}' by its relative path`;
  // Types load nothing.
  if ([...TYPE_LAYERS, 'lib/built-in'].includes(from) && typeOnly) return undefined;
  if (ANY_PACKAGE.has(from) || LIBRARY_PACKAGES.has(name)) return undefined;
  return `package '${name}' is only for ${[...ANY_PACKAGE].join(', ')}, not for ${from}`;
}

function checkLayer(file, imported, typeOnly) {
  const [from, to] = [layerOf(file), layerOf(imported)];
  if (to === undefined) return `${from} must not import from outside bin, lib and protocol`;
  if (to !== 'entry' && !RANK.has(to)) return `'${to}' has no layer: name it in tools/lint/layers.js`;
  if (file === ENGINE)
    return RANK.get(to) <= RANK.get('lib/client') ? undefined : `the engine must not import ${imported}`;
  if (from === 'entry') return to === 'bin' ? 'an entry point must not import bin' : undefined;
  if (to === 'entry') return from === 'bin' ? undefined : `${from} must not import an entry point`;
  if (from === to && from === 'lib/server') return checkServer(file, imported);
  if (from === to && from === 'lib/node') return checkNode(file, imported);
  if (from === to) return from === 'lib/data' ? checkDataTypes(file, imported) : undefined;
  if (isExtension(to) && from !== 'lib/built-in' && from !== 'bin')
    return `${from} must not import ${to}: in lib, only lib/built-in and the entry points import an extension`;
  if (to === 'lib/data' && TYPE_LAYERS.includes(from)) return checkDataTypes(file, imported);
  if (from === 'lib/core') return 'lib/core imports nothing outside lib/core';
  if (RANK.get(to) > RANK.get(from)) return `${from} must not import ${to}: imports go down the layers only`;
  if (PURE.some((folder) => file.startsWith(folder)) && RANK.get(to) > RANK.get('lib/bytes'))
    return `a pure folder must not import ${to}`;
  if (from === 'protocol' && to === 'lib/core' && !typeOnly)
    return 'protocol imports only types from lib/core';
  return undefined;
}

function checkServer(file, imported) {
  const [from, to] = [file, imported].map((name) => name.split('/')[2]);
  const rankOf = (name) => SERVER_LAYERS.findIndex((layer) => layer.includes(name));
  const unknown = [from, to].find((name) => !name.endsWith('.ts') && rankOf(name) < 0);
  if (unknown !== undefined) return `'lib/server/${unknown}' has no layer: name it in tools/lint/layers.js`;
  if (from === to || rankOf(to) < 0 || rankOf(to) < rankOf(from)) return undefined;
  return `in lib/server, ${from} must not import ${to}: imports go down the layers only`;
}

function checkNode(file, imported) {
  const [from, to] = [file, imported].map((name) => name.split('/')[2]);
  const unknown = [from, to].find((name) => !NODE_LAYERS.includes(name));
  if (unknown !== undefined) return `'lib/node/${unknown}' has no layer: name it in tools/lint/layers.js`;
  if (NODE_LAYERS.indexOf(to) <= NODE_LAYERS.indexOf(from)) return undefined;
  return `in lib/node, ${from} must not import ${to}: imports go down the layers only`;
}

function checkDataTypes(file, imported) {
  const [from, to] = [file, imported].map((name) => name.split('/')[2]);
  if (from === to || TYPE_NEEDS.get(from)?.includes(to)) return undefined;
  return `${from} must not depend on ${to}: if it has to, say so in tools/lint/layers.js`;
}

function checkDriver(file, specifier) {
  if (!file.startsWith('lib/') || !/\/(driver|layer)\.ts$/.test(specifier) || KNOW_THE_DRIVER.test(file))
    return undefined;
  return 'a component must not know the driver or a whole layer: take the components you use';
}

function isTypeOnly(node) {
  if (node.type === 'TSImportType') return true;
  if (node.importKind === 'type' || node.exportKind === 'type') return true;
  const specifiers = node.specifiers ?? [];
  return specifiers.length > 0 && specifiers.every((s) => s.importKind === 'type' || s.exportKind === 'type');
}

export const layers = {
  meta: {
    type: 'problem',
    docs: { description: 'Imports go down the layers, never up.' },
    schema: [],
    messages: { layer: '{{ why }}.' },
  },
  create(context) {
    const file = path.relative(context.cwd, context.filename).replaceAll(path.sep, '/');
    const from = layerOf(file);
    if (from === undefined) return {};

    function check(node, source) {
      const specifier = source?.value;
      if (typeof specifier !== 'string') return;
      let why;
      if (from !== 'entry' && !RANK.has(from)) {
        why = `'${from}' has no layer: name it in tools/lint/layers.js`;
      } else if (specifier.startsWith('.')) {
        why = checkLayer(file, path.posix.join(path.posix.dirname(file), specifier), isTypeOnly(node));
        why ??= checkDriver(file, specifier);
      } else {
        why = checkPackage(file, specifier, isTypeOnly(node));
      }
      if (why !== undefined) context.report({ node: source, messageId: 'layer', data: { why } });
    }

    return {
      ImportDeclaration: (node) => check(node, node.source),
      ExportNamedDeclaration: (node) => check(node, node.source),
      ExportAllDeclaration: (node) => check(node, node.source),
      ImportExpression: (node) => check(node, node.source),
      TSImportType: (node) => check(node, node.source ?? node.argument?.literal),
    };
  },
};
