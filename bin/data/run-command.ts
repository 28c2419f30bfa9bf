import { oneLine } from '../../lib/util/text.ts';
import type { Fields, Operation, Result } from '../../protocol/machines/operation.ts';
import { type OperationRequest, requestOf } from '../../lib/operations/operation-request.ts';
import { eachPage, emptyText, itemsOf, runWhole } from '../../lib/operations/run-operation.ts';
import { bareValues, jsonText, shownOf, textLines } from '../../lib/operations/show-result.ts';
import { addValues, flagOf } from '../../lib/operations/words.ts';
import { withClient } from '../cluster/with-client.ts';
import type { ClusterOptions } from '../command-line/cluster-options.ts';
import { asUsage, ExitCode, NegativeAnswer } from '../command-line/exit-codes.ts';
import { readValues } from '../terminal/input.ts';
import { printLine, printOn, printValues } from '../terminal/print.ts';

export interface OperationOptions extends ClusterOptions {
  readonly jsonValue?: boolean;
  readonly jsonLines?: boolean;
  readonly raw?: boolean;
  readonly key?: string;
}

/** Carries out an operation, and prints its result. Values are given as the words of the command line. */
export async function runCommand(
  operation: Operation,
  given: Fields,
  options: OperationOptions,
): Promise<void> {
  const { value, ...fields } = given;
  if (value !== undefined)
    addValues(fields, await readValues([value].flat() as string[], options.jsonValue === true));
  const request = asUsage(() => requestOf(operation, fields, 'command', flagOf));
  const { lists } = request.operation;
  await withClient(options, async (client, { timeoutMs }) => {
    const call = { timeoutMs, idempotencyKey: options.key };
    const isJson = options.json === true || options.jsonLines === true;
    const isOneObject = isJson && request.view.isOneObject === true && options.jsonLines !== true;
    if (lists === undefined || isOneObject) {
      const result = await runWhole(client, request, call);
      print(request, isOneObject ? { [lists!]: result![lists!] } : result, options);
      return;
    }
    for await (const page of eachPage(client, request, call)) {
      const lines = isJson ? itemsOf(request.operation, page!).map(jsonText) : textLines(request, page!);
      if (!(await printOn(lines))) return;
    }
  });
}

function print(request: OperationRequest, result: Result | null, { json, raw }: OperationOptions): void {
  const { removes, unless, confirms } = request.operation;
  const values = result && bareValues(request, result);
  const isEmpty = result === null || values?.length === 0;
  if (result !== null) {
    const taken = isEmpty ? undefined : removes;
    if (json === true) printLine(jsonText(shownOf(request, result)), taken);
    else if (values !== null) printValues(values, raw === true && 'value' in result ? '' : '\n', taken);
    else printLine(textLines(request, result).join('\n'), taken);
    if (unless === 'notFound' && result[confirms!] === false) process.exitCode = ExitCode.negative;
  }
  if (isEmpty) throw new NegativeAnswer('EMPTY', oneLine(emptyText(request)));
}
