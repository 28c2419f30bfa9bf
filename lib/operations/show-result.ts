import type { Datum, Fields, Result } from '../../protocol/operations/operation.ts';
import { oneLine } from '../util/text.ts';
import { jsonOf, utf8Of, valueBytes } from './encoded-value.ts';
import type { OperationRequest, Template } from './operation-request.ts';
import { itemsOf } from './run-operation.ts';

/* The result of an operation as JSON and as text, the same in all APIs. */

type Cell = (datum: Datum | undefined) => string;

/** Returns the object that the JSON of a result has. */
export function shownOf({ fields, view: { members } }: OperationRequest, result: Result): Result {
  if (members === undefined) return result;
  const shown: Record<string, Datum | undefined> = {};
  for (const [name, field] of members) {
    const datum = field in result ? result[field] : (fields[field] as Datum);
    // A renamed member is left out if it is null.
    shown[name] = field === name ? datum : (datum ?? undefined);
  }
  return shown;
}

/**
 * Returns the JSON of a result as texts and stored values in turn, with a text at both ends. Values become JSON without
 * being decoded, so that large numbers keep their digits, and each API decides on which thread.
 */
export function jsonPieces(datum: Datum): (string | Uint8Array)[] {
  const pieces: (string | Uint8Array)[] = [];
  let text = '';
  const add = (one: Datum): void => {
    if (one instanceof Uint8Array) {
      pieces.push(text, one);
      text = '';
    } else if (typeof one !== 'object' || one === null) text += JSON.stringify(one);
    else if (Array.isArray(one)) {
      let before = '';
      text += '[';
      for (const item of one as Datum[]) {
        text += before;
        add(item);
        before = ',';
      }
      text += ']';
    } else {
      let before = '';
      text += '{';
      for (const name of Object.keys(one)) {
        const member = (one as Result)[name];
        if (member === undefined) continue;
        text += `${before}"${name}":`;
        add(member);
        before = ',';
      }
      text += '}';
    }
  };
  add(datum);
  return [...pieces, text];
}

/** Returns the JSON of a result. This blocks the thread for as long as its values take. */
export function jsonText(datum: Datum): string {
  return jsonPieces(datum)
    .map((piece) => (typeof piece === 'string' ? piece : jsonOf(piece)))
    .join('');
}

/** Returns the stored value of a result whose text is nothing but that, so that it is passed on unchanged. */
export function bareValue({ view: { only } }: OperationRequest, { value }: Result): Uint8Array | null {
  return only === 'value' && value instanceof Uint8Array ? value : null;
}

/** Returns the encoded list of a result whose text is nothing but its values. */
export function bareList({ operation, view: { only } }: OperationRequest, result: Result): Uint8Array | null {
  const name = only === 'values' ? only : operation.lists;
  const list = name === undefined ? null : result[name];
  return list instanceof Uint8Array ? list : null;
}

/**
 * Returns the text of a result that is not a `bareList`: a line, or one for each item of a list. Control characters are
 * escaped, unless `cell` is `plainText`.
 */
export function textLines(request: OperationRequest, result: Result, cell: Cell = cellOf): string[] {
  const { operation, fields, view } = request;
  if (operation.lists === undefined) return [filled(view.template!, result, cell, fields)];
  return itemsOf(operation, result).map((item) => {
    if (typeof item !== 'object' || item instanceof Uint8Array) return cell(item);
    const row = item as Result;
    return view.template === undefined
      ? Object.values(row).map(cell).join('\t')
      : filled(view.template, row, cell);
  });
}

/** A field that the result lacks is taken from the request. One that both lack takes the tab before it along. */
function filled(template: Template, result: Result, cell: Cell, fields: Fields = {}): string {
  if (typeof template === 'function') return template(result, cell);
  let line = template[0]!;
  for (let i = 1; i < template.length; i += 2) {
    const name = template[i]!;
    const datum = name in result ? result[name] : (fields[name] as Datum | undefined);
    line = (datum === undefined ? line.replace(/\t$/, '') : line + cell(datum)) + template[i + 1]!;
  }
  return line;
}

/** Returns a part of a result as text on one line. */
export function cellOf(datum: Datum | undefined): string {
  return typeof datum === 'number' ? String(datum) : oneLine(plainText(datum));
}

export function plainText(datum: Datum | undefined): string {
  if (datum === null || datum === undefined) return '';
  if (datum instanceof Uint8Array) return utf8Of(valueBytes(datum));
  return typeof datum === 'object' ? jsonText(datum) : String(datum);
}
