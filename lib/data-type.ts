/** What it takes to write a data type outside this package (docs/internals/parts.md, `examples/leaderboard.js`). */
import {
  type Declared,
  type Fields,
  type Operation,
  type Operations,
  operations as declareTable,
  type TableHead,
} from '../protocol/operations/operation.ts';
import type { ClientCore } from './client/client-core.ts';
import type { QueryOptions, TakeOptions } from './client/options.ts';
import { call } from './client/part-calls.ts';

export {
  data,
  type Field,
  type FieldDetails,
  type FieldType,
  flag,
  integer,
  list,
  optional,
  pageFields,
  record,
  type Shape,
  text,
  time,
  value,
  values,
} from '../protocol/operations/fields.ts';
export {
  type ApiView,
  type Datum,
  type Declaration,
  type Declared,
  type Result,
  type Send,
  type TableHead,
  type View,
  type Fields,
  type Operation,
  type Operations,
  read,
  type Table,
  tableOf,
  write,
} from '../protocol/operations/operation.ts';
export type { Decode } from './client/calls/call.ts';
export { type DataType, defineDataType, type PartOf, type Run } from './operations/data-type.ts';
export { partsOf } from './operations/machine-of.ts';
export type { NamedCommand, RunOptions } from './operations/run-options.ts';
export { tablePart, type TablePartDefinition } from './operations/table-part.ts';

/** Declares a table of operations. */
export function operations<Name extends string>(
  head: TableHead,
  declared: Readonly<Record<Name, Declared>>,
): Operations<Name> {
  return declareTable({ ...head, isCustom: true }, declared);
}

/**
 * Sends the command or query of an operation, and resolves to what it `answers`; to undefined if there was nothing to find
 * or take. Build the methods of a handle from it.
 */
export function callOperation<Answer = unknown>(
  client: ClientCore,
  operation: Operation,
  fields: Fields,
  options?: TakeOptions | QueryOptions,
): Promise<Answer> {
  return call<Answer>(client.partCalls, operation, fields, options);
}
