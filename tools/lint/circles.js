/**
 * Two lint rules: no file imports itself by way of others, and no folder does. In a circle no file can be read, tested or
 * moved without all the others, and what is there first depends on who imports whom. Type-only imports and `import()`
 * count like any other.
 *
 * The way out of a circle: the file below says what it needs as an interface of its own, and the one above has it.
 *
 * The rules of lib/core are functions over one state, and may name each other.
 */
import fs from 'node:fs';
import path from 'node:path';

const ROOTS = ['bin', 'lib', 'protocol'];
const CORE = path.join('lib', 'core') + path.sep;
/** How long the tree is taken to be as it was read: an editor lints for hours, while files change. */
const MAX_AGE_MS = 10_000;

const COMMENT_LINE = /^\s*(?:\/\/|\/?\*).*$/gm;
const IMPORT = /\b(?:from|import)\s*\(?\s*(['"])(\.{1,2}\/[^'"]+)\1/g;

/** Which file or folder leads to which others. */
class Graph {
  #next = new Map();
  /** By start: what it leads to, each with the one before it on the shortest way there. */
  #reached = new Map();

  add(from, to) {
    if (from === to) return;
    let next = this.#next.get(from);
    if (next === undefined) this.#next.set(from, (next = new Set()));
    next.add(to);
  }

  /** The shortest way from `start` to `end`, both included; null: there is none. */
  way(start, end) {
    const before = this.#reachedFrom(start);
    if (!before.has(end)) return null;
    const way = [];
    for (let at = end; at !== null; at = before.get(at)) way.unshift(at);
    return way;
  }

  #reachedFrom(start) {
    let before = this.#reached.get(start);
    if (before !== undefined) return before;
    before = new Map([[start, null]]);
    this.#reached.set(start, before);
    for (const at of before.keys()) {
      for (const next of this.#next.get(at) ?? []) if (!before.has(next)) before.set(next, at);
    }
    return before;
  }
}

/** Trees by their root directory. */
const trees = new Map();

/** The imports of a project, by paths relative to its root. */
class ImportTree {
  readMs = Date.now();
  files = new Graph();
  folders = new Graph();

  constructor(root) {
    for (const directory of ROOTS) {
      for (const file of listFiles(root, directory)) {
        const text = fs.readFileSync(path.join(root, file), 'utf8').replace(COMMENT_LINE, '');
        for (const [, , specifier] of text.matchAll(IMPORT)) {
          const imported = resolve(file, specifier);
          this.files.add(file, imported);
          if (!inCore(file, imported)) this.folders.add(folderOf(file), folderOf(imported));
        }
      }
    }
  }

  static of(root) {
    let tree = trees.get(root);
    if (tree === undefined || Date.now() - tree.readMs > MAX_AGE_MS) {
      tree = new ImportTree(root);
      trees.set(root, tree);
    }
    return tree;
  }
}

/** A circle that leaves the core is found where it does. */
function inCore(...files) {
  return files.every((file) => file.startsWith(CORE));
}

/**
 * The folder below its layer that a file is in, such as `lib/log/disk`, or `lib/node/7-repair/log`, because lib/node has
 * layers of its own. A file directly in its layer stands for itself.
 */
function folderOf(file) {
  const parts = file.split(path.sep);
  const depth = parts[0] !== 'lib' ? 2 : parts[1] === 'node' ? 4 : 3;
  return parts.slice(0, depth).join(path.sep);
}

function listFiles(root, directory) {
  const absolute = path.join(root, directory);
  if (!fs.existsSync(absolute)) return [];
  return fs
    .readdirSync(absolute, { recursive: true })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => path.join(directory, name));
}

function resolve(file, specifier) {
  return path.join(path.dirname(file), specifier);
}

/**
 * A rule about the relative imports of files in the project.
 *
 * @param judge returns the circle that an import closes, as a list; null: it closes none
 */
function ruleAgainst(description, message, judge) {
  return {
    meta: {
      type: 'problem',
      docs: { description },
      schema: [],
      messages: { circle: `${message}: {{ way }}.` },
    },
    create(context) {
      const file = path.relative(context.cwd, context.filename);
      if (!ROOTS.includes(file.split(path.sep)[0])) return {};

      function check(source) {
        const specifier = source?.value;
        if (typeof specifier !== 'string' || !specifier.startsWith('.')) return;
        const imported = resolve(file, specifier);
        if (inCore(file, imported)) return;
        const circle = judge(ImportTree.of(context.cwd), file, imported);
        if (circle !== null)
          context.report({ node: source, messageId: 'circle', data: { way: circle.join(' > ') } });
      }

      return {
        ImportDeclaration: (node) => check(node.source),
        ExportNamedDeclaration: (node) => check(node.source),
        ExportAllDeclaration: (node) => check(node.source),
        ImportExpression: (node) => check(node.source),
        TSImportType: (node) => check(node.source ?? node.argument?.literal),
      };
    },
  };
}

export const circles = ruleAgainst(
  'No file imports itself by way of others.',
  'This closes a circle of imports',
  (tree, file, imported) => {
    const way = tree.files.way(imported, file);
    return way && [file, ...way];
  },
);

export const folderCircles = ruleAgainst(
  'Folders of a layer import each other in one direction only.',
  'This closes a circle of folders',
  (tree, file, imported) => {
    const [from, to] = [folderOf(file), folderOf(imported)];
    const way = from === to ? null : tree.folders.way(to, from);
    return way && [from, ...way];
  },
);
