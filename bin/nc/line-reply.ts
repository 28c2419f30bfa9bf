import type { Result } from '../../protocol/operations/operation.ts';
import { jsonOf, stringOf } from '../../lib/operations/encoded-value.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';
import { emptyText, listOf } from '../../lib/operations/run-operation.ts';
import { jsonText, shownOf, textLines } from '../../lib/operations/show-result.ts';
import { oneLine } from '../../lib/util/text.ts';

/** Returns the reply of `nc` to a result, which is a single line. */
export function lineReply(request: OperationRequest, result: Result | null, isJson: boolean): string {
  if (result === null) return isJson ? '{"empty":true}' : `ERR EMPTY ${oneLine(emptyText(request))}`;
  const own = request.view.reply?.(Object.assign({}, request.fields as Result, result), isJson);
  return own ?? (isJson ? jsonText(shownOf(request, result)) : textOf(request, result));
}

/** What would take several lines, or look like a failure, is shown as JSON. */
function textOf(request: OperationRequest, result: Result): string {
  const { operation, view } = request;
  if (operation.lists !== undefined) return jsonText(listOf(operation, result));
  if (result['values'] instanceof Uint8Array) return jsonOf(result['values']);
  const only = view.only === undefined ? undefined : result[view.only];
  if (typeof only === 'number') return String(only);
  if (view.only !== 'value' || !(only instanceof Uint8Array))
    return textLines(request, result)[0]!.replaceAll('\n', ' ');
  const text = stringOf(only);
  return text === null || text.startsWith('ERR ') || text.includes('\n') || text.includes('\r')
    ? jsonOf(only)
    : text;
}
