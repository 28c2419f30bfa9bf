// An editor shows the descriptions of the built declarations. A docstring that has only tags, such as `@see`, shows none.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import ts from 'typescript';
import t from '../support/tap.ts';
import { distDirectory } from '../support/built.ts';
import { root } from '../support/root.ts';
import { readDocument } from './support/fences.ts';

const { RECOMMENDED } = (await import(pathToFileURL(path.join(root, 'tools/api-tiers.mjs')).href)) as {
  RECOMMENDED: string[];
};
const manifest = JSON.parse(readDocument('package.json')) as {
  exports: Record<string, string | { types: string }>;
};
const dist = distDirectory();
const entries = Object.values(manifest.exports).flatMap((target) =>
  typeof target === 'string' ? [] : [path.join(dist, '..', target.types)],
);
const program = ts.createProgram(entries, {
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.esnext.d.ts'],
  types: [],
});
const checker = program.getTypeChecker();

/** Returns the public methods that this package declares for an export, including static and inherited ones. */
function methodsOf(exported: ts.Symbol): ts.Symbol[] {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  return [checker.getDeclaredTypeOfSymbol(symbol), checker.getTypeOfSymbol(symbol)]
    .flatMap((type) => type.getProperties())
    .filter(
      ({ valueDeclaration: declaration }) =>
        declaration !== undefined &&
        path.resolve(declaration.getSourceFile().fileName).startsWith(dist) &&
        !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier),
    )
    .filter((member) => signaturesOf(member).length > 0);
}

function signaturesOf(member: ts.Symbol): readonly ts.Signature[] {
  return checker.getTypeOfSymbol(member).getCallSignatures();
}

/** An editor shows the overload that a call selects, so each overload needs a description or a deprecation notice. */
function isDescribed(method: ts.Symbol): boolean {
  const shown = method.flags & ts.SymbolFlags.Method ? signaturesOf(method) : [method];
  return shown.every((one) => {
    const text = ts.displayPartsToString(one.getDocumentationComment(checker));
    return /^(?!See )\S/.test(text) || one.getJsDocTags().some(({ name }) => name === 'deprecated');
  });
}

t.test('every method of the recommended API has its own description', async (t) => {
  const methods = entries
    .flatMap((file) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!))
    .filter(({ name }) => RECOMMENDED.includes(name))
    .flatMap((exported) =>
      methodsOf(exported).map((method) => ({ name: `${exported.name}.${method.name}`, method })),
    );
  const names = methods.map(({ name }) => name);
  for (const name of ['Stack.push', 'StackInTransaction.pop', 'Job.ack', 'Client.connect'])
    t.ok(names.includes(name), `${name} is checked`);
  const undescribed = methods.filter(({ method }) => !isDescribed(method)).map(({ name }) => name);
  t.strictSame([...new Set(undescribed)], []);
});
