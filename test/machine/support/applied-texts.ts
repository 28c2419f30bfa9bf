import fs from 'node:fs';
import path from 'node:path';
import { decode, encode } from '@msgpack/msgpack';
import ts from 'typescript';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';

/** The code that runs in `apply`. A defined machine writes the message of any error that its command throws. */
const APPLIED =
  /^(lib\/(data|extensions)\/\w+\/state\/|lib\/data\/queues\/recurrence\/|lib\/machine\/(combined|defined|sessions|shared|faults\/command-error|state-machine)|lib\/bytes\/(keyed\/|[\w-]+\.ts)|lib\/operations\/table-part|protocol\/(msgpack\/|namespaces|total-limits|operations\/fields))/;
/** These files only read responses, or save and restore the state. */
const NOT_APPLIED = /(snapshot[\w-]*|shared\/(answer-value|operation-codec|refusals))\.ts$/;
/** These calls report a wrong option, warn, or stop the node, so their texts reach no response. */
const NOT_WRITTEN = /^(badOption|damaged|invalid|invariant|warnOnce|this\.#failure\.record\w*|wayOut)$/;
const WRITERS = /^(writeText|refuseWith|refuse)$/;

/**
 * Returns every sentence in the code that runs in `apply`, and every call that writes a refusal code. Constants are replaced
 * with their definitions, and other expressions with `{}`.
 */
export function textsInSources(root: string): string[] {
  const sources = ['lib', 'protocol']
    .flatMap((folder) =>
      fs
        .readdirSync(path.join(root, folder), { recursive: true, encoding: 'utf8' })
        .map((file) => `${folder}/${file.replaceAll('\\', '/')}`),
    )
    .filter((file) => file.endsWith('.ts') && APPLIED.test(file) && !NOT_APPLIED.test(file));
  const parsed = new Map<string, ts.SourceFile>();
  const parse = (file: string): ts.SourceFile => {
    if (!parsed.has(file))
      parsed.set(file, ts.createSourceFile(file, fs.readFileSync(file, 'utf8'), ts.ScriptTarget.Latest));
    return parsed.get(file)!;
  };

  const definitionOf = (name: string, source: ts.SourceFile): [ts.Expression, ts.SourceFile] | null => {
    if (!/^[A-Z_\d]+$/.test(name)) return null;
    for (const statement of source.statements) {
      if (ts.isVariableStatement(statement))
        for (const { name: declared, initializer } of statement.declarationList.declarations)
          if (initializer && declared.getText(source) === name) return [initializer, source];
      if (!ts.isImportDeclaration(statement)) continue;
      const names = statement.importClause?.namedBindings;
      const { text } = statement.moduleSpecifier as ts.StringLiteral;
      if (
        text.startsWith('.') &&
        names &&
        ts.isNamedImports(names) &&
        names.elements.some((each) => each.name.text === name)
      )
        return definitionOf(name, parse(path.join(path.dirname(source.fileName), text)));
    }
    return null;
  };
  const show = (node: ts.Expression, source: ts.SourceFile): string => {
    if (ts.isStringLiteralLike(node)) return node.text;
    if (ts.isTemplateExpression(node))
      return (
        node.head.text +
        node.templateSpans.map((span) => show(span.expression, source) + span.literal.text).join('')
      );
    const definition = ts.isIdentifier(node) ? definitionOf(node.text, source) : null;
    return `{${definition?.[0].getText(definition[1]).replace(/\s+/g, ' ') ?? ''}}`;
  };

  const texts = new Set<string>();
  const visit = (node: ts.Node, source: ts.SourceFile): void => {
    if (ts.isCallExpression(node)) {
      const callee = node.expression.getText(source);
      if (NOT_WRITTEN.test(callee)) return;
      const shown = (from: readonly ts.Expression[]): string[] => from.map((each) => show(each, source));
      if (callee === 'refuseWith') texts.add(`[${shown(node.arguments.slice(2)).join(', ')}]`);
      else if (WRITERS.test(callee)) for (const text of shown(node.arguments.filter(isText))) texts.add(text);
    } else if (isText(node)) {
      const text = show(node, source);
      if (text.replace(/\{[^}]*\}/g, '').includes(' ')) texts.add(text);
    } else if (ts.isImportSpecifier(node)) {
      // A text may be defined outside the code that writes it.
      const definition = definitionOf(node.name.text, source);
      if (definition !== null && (isText(definition[0]) || ts.isBinaryExpression(definition[0])))
        visit(...definition);
    }
    ts.forEachChild(node, (child) => visit(child, source));
  };
  for (const source of sources.map((file) => parse(path.join(root, file)))) visit(source, source);
  return [...texts].sort();
}

function isText(node: ts.Node): node is ts.StringLiteralLike | ts.TemplateExpression {
  return ts.isStringLiteralLike(node) || ts.isTemplateExpression(node);
}

const FIELDS: readonly unknown[] = ['a', 1, true, ['a'], { a: 1 }, null, -1];
const MAX_FIELDS = 16;

/**
 * Returns the refusals that a machine writes for commands with each operation number. Many are assembled from the operation
 * tables, so no source file contains them. A command gets another field as long as that leads to a new response.
 */
export function refusalsOf(machine: StateMachine): string[] {
  const refusals = new Set<string>();
  const out = new ByteWriter();
  let revision = 0;
  const respond = (command: readonly unknown[]): string => {
    const bytes = encode(command);
    const status = machine.apply(bytes, 0, bytes.length, out, {
      index: 1,
      timeMs: 1e12,
      revision: ++revision,
    });
    const body = decode(out.take());
    if (status === Status.ok || body === null) return 'accepted';
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    // The revision depends on how many commands were tried before.
    const refusal = `${status} ${text.replace(/has revision \d+/, 'has revision {}')}`;
    refusals.add(refusal);
    return refusal;
  };
  for (let op = 0; op < 256; op++) {
    const seen = new Set<string>();
    const commands: unknown[][] = [[op]];
    respond([op]);
    for (const command of commands)
      for (const field of command.length > MAX_FIELDS ? [] : FIELDS) {
        const longer = [...command, field];
        const response = respond(longer);
        const key = response === 'accepted' ? `${longer.length}` : response;
        if (!seen.has(key)) commands.push(longer);
        seen.add(key);
      }
  }
  return [...refusals].sort();
}
