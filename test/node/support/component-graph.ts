import fs from 'node:fs';
import path from 'node:path';
import ts from 'typescript';

/** A field of the driver that a component declares in the type of its constructor's parameter. */
export interface Dependency {
  readonly name: string;
  /** The field itself or members of it, such as `answers.admits`, that the component declares as optional. */
  readonly optional: readonly string[];
}

export interface ComponentNode {
  /** The file of the component's class, relative to `lib/node`, with forward slashes. */
  readonly file: string;
  /** The names of its methods and fields. */
  readonly members: readonly string[];
  /** The components that it refers to by name. */
  readonly named: readonly string[];
  /** The components that it uses, by name or through a callback of the driver. */
  readonly dependencies: readonly Dependency[];
}

export type ComponentGraph = ReadonlyMap<string, ComponentNode>;

/**
 * Returns the components of `Driver` by field name. Imports do not show their dependencies, because a component receives
 * the whole driver and can declare the shape that it needs without an import. So this asks the type checker.
 */
export function readComponentGraph(root: string): ComponentGraph {
  const folder = path.join(root, 'lib', 'node');
  const files = fs
    .readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((f) => f.endsWith('.ts'));
  // Only the names of fields matter, so types from other layers can stay unresolved. That saves several seconds.
  const program = ts.createProgram(
    [
      ...files.map((file) => path.join(folder, file)),
      path.join(path.dirname(ts.getDefaultLibFilePath({})), 'lib.es5.d.ts'),
    ],
    { noResolve: true, noLib: true, types: [], strict: true, module: ts.ModuleKind.NodeNext },
  );
  const checker = program.getTypeChecker();
  const driver = program
    .getSourceFile(path.join(folder, 'driver', 'driver.ts'))!
    .statements.filter(ts.isClassDeclaration)
    .find(({ name }) => name?.text === 'Driver')!;

  const built = new Map<string, ts.NewExpression>();
  /** Maps each component to itself, and a field such as `cache = this.records.cache` to the component that owns it. */
  const owners = new Map<string, string>();
  for (const { name, initializer } of driver.members.filter(ts.isPropertyDeclaration)) {
    if (initializer === undefined) continue;
    const field = name.getText();
    const owner = /^this\.(\w+)\.\w+$/.exec(initializer.getText())?.[1];
    if (owner !== undefined && built.has(owner)) owners.set(field, owner);
    if (ts.isNewExpression(initializer) && fileOf(initializer) !== undefined) {
      built.set(field, initializer);
      owners.set(field, field);
    }
  }

  /** The methods and callbacks of the driver. A component that calls one depends on the components that it uses. */
  const callbacks = new Map(
    driver.members
      .filter((member) => ts.isMethodDeclaration(member) || member.getChildren().some(ts.isArrowFunction))
      .map((member) => [member.name!.getText(), member]),
  );
  // Any component may stop the node, which closes all of them.
  callbacks.delete('failed');

  function fileOf(creation: ts.NewExpression): string | undefined {
    const declaration = checker.getTypeAtLocation(creation.expression).getSymbol()?.valueDeclaration;
    if (declaration === undefined || !ts.isClassDeclaration(declaration)) return undefined;
    return path.relative(folder, declaration.getSourceFile().fileName).replaceAll(path.sep, '/');
  }

  function dependencyOn(field: ts.Symbol): Dependency {
    const isOptional = ({ flags }: ts.Symbol): boolean => (flags & ts.SymbolFlags.Optional) !== 0;
    const members = checker.getTypeOfSymbol(field).getNonNullableType().getProperties().filter(isOptional);
    const optional = members.map(({ name }) => `${field.name}.${name}`);
    return { name: field.name, optional: isOptional(field) ? [field.name, ...optional] : optional };
  }

  /** Finds each use of `this` below `node`, including those in callbacks. */
  function usesIn(node: ts.Node): Dependency[] {
    if (node.kind !== ts.SyntaxKind.ThisKeyword) return node.getChildren().flatMap(usesIn);
    if (ts.isPropertyAccessExpression(node.parent)) return [{ name: node.parent.name.text, optional: [] }];
    return (
      checker
        .getContextualType(node as ts.Expression)
        ?.getProperties()
        .map(dependencyOn) ?? []
    );
  }

  function componentsUsedIn(node: ts.Node): Dependency[] {
    return usesIn(node).flatMap(({ name, optional }) => {
      if (callbacks.has(name)) return componentsUsedIn(callbacks.get(name)!);
      return owners.has(name) ? [{ name: owners.get(name)!, optional }] : [];
    });
  }

  return new Map(
    [...built].map(([field, creation]) => [
      field,
      {
        file: fileOf(creation)!,
        members: checker
          .getTypeAtLocation(creation.expression)
          .getConstructSignatures()[0]!
          .getReturnType()
          .getProperties()
          .map(({ name }) => name),
        named: usesIn(creation)
          .map(({ name }) => name)
          .filter((name) => built.has(name)),
        dependencies: componentsUsedIn(creation),
      },
    ]),
  );
}

/** Returns the sets of components of which each depends on all the others, directly or indirectly. Each set is sorted. */
export function cyclesOf(graph: ComponentGraph): string[][] {
  const usedBy = (name: string): string[] => graph.get(name)!.dependencies.map((used) => used.name);
  const reachable = new Map([...graph.keys()].map((name) => [name, reachableFrom([name], usedBy)]));
  return [...reachable].flatMap(([name, all]) => {
    const cycle = [...all].filter((one) => reachable.get(one)!.has(name)).sort();
    return cycle.length > 1 && cycle[0] === name ? [cycle] : [];
  });
}

export function largestCycle(graph: ComponentGraph): string[] {
  return cyclesOf(graph).reduce((largest, cycle) => (cycle.length > largest.length ? cycle : largest), []);
}

/** The result includes `starts`. */
export function reachableFrom(
  starts: Iterable<string>,
  next: (name: string) => Iterable<string>,
): Set<string> {
  const reached = new Set(starts);
  for (const one of reached) for (const name of next(one)) reached.add(name);
  return reached;
}
