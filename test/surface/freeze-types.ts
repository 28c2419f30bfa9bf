/*
 * Prints a program that compiles for as long as the package accepts what users of one release implement or pass in.
 *
 *     node build/test/surface/freeze-types.js BUILT_PACKAGE > test/fixtures/types/VERSION.ts.txt
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import ts from 'typescript';
import { MADE_BY_CALLERS } from './missing-api.ts';

const directory = path.resolve(process.argv[2]!);
const manifest = JSON.parse(readFileSync(path.join(directory, 'package.json'), 'utf8')) as {
  exports: Record<string, string | { types: string }>;
};
const entries = Object.entries(manifest.exports).flatMap(([name, target]) =>
  typeof target === 'string' ? [] : [{ name: name.slice(1), file: path.join(directory, target.types) }],
);
const program = ts.createProgram(
  entries.map(({ file }) => file),
  { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2023, types: [] },
);
const checker = program.getTypeChecker();

function targetOf(symbol: ts.Symbol): ts.Symbol {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

/** How a program names each export: `server.ServerOptions`. */
const exported = new Map<ts.Symbol, string>();
for (const { name, file } of entries) {
  const namespace = name.slice(1).replace('-', '_') || 'main';
  console.log(`import type * as ${namespace} from 'cordwood${name}';`);
  for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!))
    if (!exported.has(targetOf(symbol))) exported.set(targetOf(symbol), `${namespace}.${symbol.name}`);
}

type Declared = ts.InterfaceDeclaration | ts.TypeAliasDeclaration;

function declarationOf({ declarations = [] }: ts.Symbol): Declared | undefined {
  return declarations.find((one) => ts.isInterfaceDeclaration(one) || ts.isTypeAliasDeclaration(one));
}

/** The types that are copied, with their names in the program. Those that they need are added on the way. */
const copies = new Map<ts.Symbol, string>();

function copyOf(symbol: ts.Symbol): string {
  if (!copies.has(symbol)) {
    const isTaken = [...copies.values()].includes(symbol.name);
    copies.set(symbol, isTaken ? `${symbol.name}${copies.size}` : symbol.name);
  }
  return copies.get(symbol)!;
}

function nameOf(identifier: ts.Identifier): string {
  const found = checker.getSymbolAtLocation(identifier);
  const symbol = found && targetOf(found);
  if (symbol === undefined) return identifier.text;
  const known = copies.get(symbol) ?? exported.get(symbol);
  if (known !== undefined) return known;
  if (declarationOf(symbol)?.getSourceFile().fileName.startsWith(path.join(directory, 'dist')))
    return copyOf(symbol);
  // A type of another package, or a class that is not exported.
  return found!.flags & ts.SymbolFlags.Alias ? 'any' : identifier.text;
}

/** Without comments, in one line. */
function textOf(node: ts.Node): string {
  if (ts.isIdentifier(node)) return nameOf(node);
  const children = node.getChildren().filter((child) => !ts.isJSDoc(child));
  return children.length === 0 ? node.getText() : children.map(textOf).join(' ');
}

const tidy = (text: string): string =>
  text.replace(/ +/g, ' ').replace(/ (?=[,:;?.)\]>(<[])|(?<=[.(<[]) /g, '');

const held = [...exported.keys()].filter(
  (symbol) => MADE_BY_CALLERS.test(symbol.name) && declarationOf(symbol),
);
for (const symbol of held) copyOf(symbol);
for (const symbol of copies.keys()) console.log(tidy(textOf(declarationOf(symbol)!)));
for (const symbol of held) {
  const parameters = [...(declarationOf(symbol)!.typeParameters ?? [])];
  const list = (texts: string[]): string => (texts.length === 0 ? '' : `<${texts.join(', ')}>`);
  const [name, given] = [copies.get(symbol)!, list(parameters.map((one) => one.name.text))];
  const declared = tidy(list(parameters.map(textOf)));
  console.log(
    `export const holds${name} = ${declared}(old: ${name}${given}): ${exported.get(symbol)!}${given} => old;`,
  );
}
