// The declarations that are published: what users of TypeScript see.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from './support/tap.ts';
import ts from 'typescript';
import { root } from './support/root.ts';
import { emitPublishedTypes } from './published-types.ts';
import { testDir } from './support/test-dir.ts';

const published = testDir(t);
emitPublishedTypes(published);

const manifest = JSON.parse(readFileSync(path.join(published, 'package.json'), 'utf8')) as {
  exports: Record<string, string | { types: string }>;
};
const entries = new Map(
  Object.entries(manifest.exports).flatMap(([name, target]): [string, string][] =>
    typeof target === 'string' ? [] : [[name, path.join(published, target.types)]],
  ),
);

/** The entries from which an entry's users take further types: those of base classes, and of data types of their own. */
const BESIDE = new Map([
  ['.', ['./engine', './data-type']],
  ['./client', ['./engine', './data-type']],
  ['./primitives', ['./engine', './data-type']],
  ['./data-type', ['./engine']],
  ['./testing', ['.']],
  ['./bullmq', ['.', './engine']],
  ['./keyv', ['./client']],
  ['./express-session', ['./client']],
  ['./express-rate-limit', ['./client']],
  ['./rate-limiter-flexible', ['./client']],
  ['./socket.io', ['./client']],
]);

const program = ts.createProgram([...entries.values()], {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2023,
  types: [],
  noEmit: true,
});
const checker = program.getTypeChecker();

function exportsOf(name: string): ts.Symbol[] {
  const entry = checker.getSymbolAtLocation(program.getSourceFile(entries.get(name)!)!)!;
  return checker.getExportsOfModule(entry).map((symbol) => targetOf(checker, symbol));
}

t.test('every type that an entry names can be imported from it', async (t) => {
  for (const name of entries.keys()) {
    const exported = exportsOf(name);
    const importable = new Set([...exported, ...(BESIDE.get(name) ?? []).flatMap(exportsOf)]);
    const unnamed = new Set<string>();
    for (const symbol of exported) {
      for (const used of namedBy(checker, symbol)) {
        if (isOwn(used) && !importable.has(used)) unnamed.add(`${used.name}, which ${symbol.name} names`);
      }
    }
    t.strictSame([...unnamed], [], `cordwood${name.slice(1)}`);
  }
});

// With `exactOptionalPropertyTypes` nobody could otherwise pass on what may not have been given.
t.test('an option that may be left out may be undefined', async (t) => {
  const strict = new Set<string>();
  for (const name of entries.keys()) {
    for (const taken of exportsOf(name)
      .flatMap((symbol) => takenBy(checker, symbol))
      .filter(isOwn)) {
      for (const option of (taken.declarations ?? []).flatMap(optionsIn))
        if (!mayBeUndefined(option)) strict.add(`${taken.name}.${option.name.getText()}`);
    }
  }
  // An undefined condition would make a write unconditional, so it is refused.
  t.strictSame(
    [...strict].filter((option) => !/\.if(Revision|Lock)$/.test(option)),
    [],
  );
});

/** What docs and the README ask of a project in TypeScript, and nothing laxer: the declarations are checked as well. */
const STRICT: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2022,
  lib: ['lib.es2022.d.ts'],
  types: ['node'],
  typeRoots: [path.join(root, 'node_modules/@types')],
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  skipLibCheck: false,
  noEmit: true,
};
const RESOLUTIONS = {
  node16: { module: ts.ModuleKind.Node16, moduleResolution: ts.ModuleResolutionKind.Node16 },
  bundler: { module: ts.ModuleKind.ESNext, moduleResolution: ts.ModuleResolutionKind.Bundler },
};

const declarations = new Map<string, ts.SourceFile | undefined>();

/** Returns the errors in `files` and in what they import from the package. Those of Node and JavaScript are not checked. */
function faultsOf(files: readonly string[], options: ts.CompilerOptions): string[] {
  const host = ts.createCompilerHost(options);
  const read = host.getSourceFile.bind(host);
  host.getSourceFile = (name, how) => {
    if (!name.endsWith('.d.ts')) return read(name, how);
    const key = `${name} ${JSON.stringify(how)}`;
    if (!declarations.has(key)) declarations.set(key, read(name, how));
    return declarations.get(key);
  };
  host.jsDocParsingMode = ts.JSDocParsingMode.ParseForTypeErrors;
  const program = ts.createProgram(files, options, host);
  const own = program.getSourceFiles().filter(({ fileName }) => fileName.startsWith(published));
  assert.ok(own.length > files.length, 'the package is among them');
  return [
    ...program.getOptionsDiagnostics(),
    ...program.getGlobalDiagnostics(),
    ...program.getSyntacticDiagnostics(),
    ...own.flatMap((file) => program.getSemanticDiagnostics(file)),
  ].map(({ file, messageText }) => {
    const where = file === undefined ? '' : path.relative(published, file.fileName);
    return `${where}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`;
  });
}

t.test('the types can be read by TypeScript 5.0', async (t) => {
  // Since 5.7, typed arrays may say what memory they have; earlier versions report an error in the declaration.
  const newer = program
    .getSourceFiles()
    .filter(({ fileName }) => fileName.startsWith(published))
    .flatMap(({ text }) => text.match(/^[^*\n]*\b(?:Big)?(?:Ui|I|F)\w+Array<.*$/gm) ?? []);
  t.strictSame(newer, []);
  // Since 5.2, some elements of a tuple may have names while others have none.
  const mixed: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isTupleTypeNode(node) && new Set(node.elements.map(ts.isNamedTupleMember)).size > 1)
      mixed.push(node.getText());
    ts.forEachChild(node, visit);
  };
  for (const file of program.getSourceFiles()) if (file.fileName.startsWith(published)) visit(file);
  t.strictSame(mixed, []);
});

t.test('projects that find types in the way of Node 10 have those of all entries', async (t) => {
  const files = [...entries.keys()].map(
    (name) => `export * as ${name.slice(2).replace(/\W/g, '_') || 'main'} from 'cordwood${name.slice(1)}';`,
  );
  const project = path.join(published, 'commonjs');
  mkdirSync(path.join(project, 'node_modules'), { recursive: true });
  symlinkSync(published, path.join(project, 'node_modules/cordwood'));
  const file = path.join(project, 'entries.ts');
  writeFileSync(file, files.join('\n'));
  const options = {
    ...STRICT,
    module: ts.ModuleKind.CommonJS,
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- many projects still have it
    moduleResolution: ts.ModuleResolutionKind.Node10,
  };
  t.strictSame(faultsOf([file], { ...options, ignoreDeprecations: '6.0' }), []);
});

t.test('examples in TypeScript compile where the package is installed', async (t) => {
  const project = path.join(published, 'project');
  cpSync(path.join(root, 'examples'), project, { recursive: true });
  writeFileSync(path.join(project, 'package.json'), '{"type":"module"}');
  const everyEntry = [...entries.keys()].map(
    (name) => `export * as ${name.slice(2).replace(/\W/g, '_') || 'main'} from 'cordwood${name.slice(1)}';`,
  );
  writeFileSync(path.join(project, 'entries.ts'), everyEntry.join('\n'));
  mkdirSync(path.join(project, 'node_modules'));
  symlinkSync(published, path.join(project, 'node_modules/cordwood'));
  const files = readdirSync(project).filter((name) => name.endsWith('.ts'));
  t.ok(files.length > 1);
  const paths = files.map((file) => path.join(project, file));
  for (const [name, resolution] of Object.entries(RESOLUTIONS))
    t.strictSame(faultsOf(paths, { ...STRICT, ...resolution }), [], name);
});

/** Whether it is declared in this package. */
function isOwn(symbol: ts.Symbol): boolean {
  return symbol.declarations?.some((d) => d.getSourceFile().fileName.startsWith(published)) === true;
}

/** The types that callers of a function, or of a class, give it something of. */
function takenBy(checker: ts.TypeChecker, symbol: ts.Symbol): ts.Symbol[] {
  const calls = (symbol.declarations ?? []).flatMap((declaration): readonly ts.Node[] =>
    ts.isClassDeclaration(declaration) ? declaration.members : [declaration],
  );
  return calls
    .flatMap((call) => (ts.isFunctionLike(call) ? call.parameters : []))
    .flatMap((parameter) => [...namesIn(checker, parameter)]);
}

/** Whatever may be left out of plain data; what has methods is no options but somebody's work. */
function optionsIn(declaration: ts.Node): ts.PropertySignature[] {
  if (!ts.isInterfaceDeclaration(declaration) || declaration.members.some(ts.isMethodSignature)) return [];
  // oxlint-disable-next-line cordwood/words -- TypeScript's name
  return declaration.members.filter(ts.isPropertySignature).filter((member) => member.questionToken);
}

function mayBeUndefined({ type }: ts.PropertySignature): boolean {
  if (type?.kind === ts.SyntaxKind.UnknownKeyword) return true;
  return (
    type !== undefined &&
    ts.isUnionTypeNode(type) &&
    type.types.some(({ kind }) => kind === ts.SyntaxKind.UndefinedKeyword)
  );
}

/** The types that the declarations of a symbol name. */
function namedBy(checker: ts.TypeChecker, symbol: ts.Symbol): Set<ts.Symbol> {
  return new Set((symbol.declarations ?? []).flatMap((declaration) => [...namesIn(checker, declaration)]));
}

function namesIn(checker: ts.TypeChecker, within: ts.Node): Set<ts.Symbol> {
  const found = new Set<ts.Symbol>();
  const visit = (node: ts.Node): void => {
    const name = typeNameIn(node);
    const used = name && checker.getSymbolAtLocation(name);
    if (used && (used.flags & ts.SymbolFlags.TypeParameter) === 0) found.add(targetOf(checker, used));
    ts.forEachChild(node, visit);
  };
  visit(within);
  return found;
}

function typeNameIn(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName;
  if (ts.isExpressionWithTypeArguments(node)) return node.expression;
  if (ts.isTypeQueryNode(node)) return node.exprName;
  return ts.isImportTypeNode(node) ? node.qualifier : undefined;
}

/** What a re-export or an import stands for. */
function targetOf(checker: ts.TypeChecker, symbol: ts.Symbol): ts.Symbol {
  return (symbol.flags & ts.SymbolFlags.Alias) === 0 ? symbol : checker.getAliasedSymbol(symbol);
}
