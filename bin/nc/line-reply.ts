import type { Client } from '../../lib/client/index.ts';
import { jsonOf, scalarOf, utf8Of } from '../../lib/operations/encoded-value.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';
import { type Call, emptyText, itemsOf, runWhole } from '../../lib/operations/run-operation.ts';
import { bareValues, jsonText, shownOf, textLines } from '../../lib/operations/show-result.ts';
import type { Result } from '../../protocol/machines/operation.ts';
import { oneLine } from '../command-line/exit-codes.ts';
import type { TakenReply } from './reply-writer.ts';

/** Carries out a line of `cordwood nc`. Resolves to its reply, which is a single line. */
export async function replyTo(
  client: Client,
  request: OperationRequest,
  call: Call,
  isJson: boolean,
): Promise<string | TakenReply> {
  const result = await runWhole(client, request, call);
  if (result === null) return isJson ? '{"empty":true}' : `ERR EMPTY ${oneLine(emptyText(request))}`;
  const { operation, fields, view } = request;
  const own = view.reply?.({ ...(fields as Result), ...result }, isJson);
  const text = own ?? (isJson ? jsonText(shownOf(request, result)) : textOf(request, result));
  return operation.removes === undefined ? text : { text, what: operation.removes };
}

/** What would take several lines is shown as JSON. */
function textOf(request: OperationRequest, result: Result): string {
  if (request.operation.lists !== undefined) return jsonText(itemsOf(request.operation, result));
  if (result['values'] instanceof Uint8Array) return jsonOf(result['values']);
  const [value] = bareValues(request, result) ?? [];
  if (value === undefined) return textLines(request, result)[0]!.replaceAll('\n', ' ');
  const { type, bytes } = scalarOf(value);
  return type !== 'str' || bytes.includes(0x0a) || bytes.includes(0x0d) ? jsonOf(value) : utf8Of(bytes);
}
