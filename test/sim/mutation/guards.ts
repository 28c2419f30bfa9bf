import ts from 'typescript';

/** A condition that can be left out. */
export interface Guard {
  /** File, function and text. It stays the same when lines move. */
  readonly name: string;
  readonly line: number;
  readonly start: number;
  readonly end: number;
  /** The value with which the condition has no effect. */
  readonly neutral: boolean;
}

const { AmpersandAmpersandToken: AND, BarBarToken: OR, NullKeyword } = ts.SyntaxKind;

/**
 * Returns each operand of `&&` and `||`, and each other condition of an `if` or of `x ? y : null`. Without its condition, an
 * `if` that leaves early never does, and any other always runs. Invariants are no guards: they never hold anything back.
 */
export function guardsOf(file: string, source: string): Guard[] {
  const tree = ts.createSourceFile(file, source, ts.ScriptTarget.Latest, true);
  const guards: Guard[] = [];
  const counts = new Map<string, number>();
  const visit = (node: ts.Node, scope: string): void => {
    if (ts.isCallExpression(node) && node.expression.getText() === 'invariant') return;
    const neutral = neutralOf(node);
    if (neutral !== null && !isLogical(node)) {
      const text = `${file} ${scope}: ${node.getText().replace(/\s+/g, ' ')}`;
      const count = (counts.get(text) ?? 0) + 1;
      counts.set(text, count);
      const start = node.getStart();
      const line = tree.getLineAndCharacterOfPosition(start).line + 1;
      guards.push({ name: count === 1 ? text : `${text} (${count})`, line, start, end: node.end, neutral });
    }
    const isScope = ts.isFunctionDeclaration(node) || ts.isClassElement(node);
    node.forEachChild((child) => visit(child, isScope ? (node.name?.getText() ?? 'constructor') : scope));
  };
  visit(tree, '');
  return guards;
}

/** Returns the source with each guard wrapped in `guard(number, neutral, condition)`, numbered from `first`. */
export function instrumented(source: string, guards: readonly Guard[], first: number): string {
  const inserts = guards.flatMap(({ start, end, neutral }, i) => [
    { at: start, text: `guard(${first + i}, ${neutral}, ` },
    { at: end, text: ')' },
  ]);
  let code = source;
  for (const { at, text } of inserts.sort((a, b) => a.at - b.at).reverse())
    code = code.slice(0, at) + text + code.slice(at);
  return code;
}

function neutralOf(node: ts.Node): boolean | null {
  // In `...(condition && { field })`, the object is a value, and never false.
  if (!ts.isExpression(node) || ts.isObjectLiteralExpression(node)) return null;
  const { parent } = node;
  if (ts.isBinaryExpression(parent) && isLogical(parent)) return parent.operatorToken.kind === AND;
  if (ts.isIfStatement(parent)) return !leaves(parent.thenStatement);
  const isCondition = ts.isConditionalExpression(parent) && parent.condition === node;
  return isCondition && parent.whenFalse.kind === NullKeyword ? true : null;
}

function isLogical(node: ts.Node): boolean {
  if (ts.isParenthesizedExpression(node)) return isLogical(node.expression);
  return ts.isBinaryExpression(node) && [AND, OR].includes(node.operatorToken.kind);
}

function leaves(statement: ts.Statement): boolean {
  const last = ts.isBlock(statement) ? (statement.statements.at(-1) ?? statement) : statement;
  return ts.isReturnStatement(last) || ts.isBreakOrContinueStatement(last) || ts.isThrowStatement(last);
}
