import type { ByteWriter } from '../byte-writer.ts';
import { type Field, fieldsOf, type Shape } from './fields.ts';

/*
 * Each kind of data has one table that says what its operations are called, take, answer and refuse. The machine's
 * parser, the HTTP routes, the commands, the lines of `cordwood nc`, RESP, OpenAPI and the manual's tables derive from
 * it. docs/internals/parts.md shows how to add an operation.
 */

/** The fields of a request, by name. `FieldType` says what they hold. */
export type Fields = Readonly<Record<string, unknown>>;

/** A part of a result. Bytes are a stored value, as msgpack. */
export type Datum = string | number | boolean | null | Uint8Array | Result | readonly Datum[];

/** What an operation has answered, for any API. */
export interface Result {
  readonly [name: string]: Datum | undefined;
}

/** Sends one command or query of an operation that takes several. Resolves to null if there was nothing to take. */
export type Send = (operation: Operation, fields: Fields) => Promise<Result | null>;

/** How a result is shown. It may also name the fields of the request. */
export interface View {
  /** The members of the JSON object, such as `name size`; `jobs=retried` renames one. Default: the whole result. */
  readonly shows?: string | undefined;
  /** The text, such as `{size}\t{name}`; for a list, that of each item. A function shows users' text with `cell`. Default: all fields, with tabs between. */
  readonly text?:
    | string
    | ((result: Result, cell: (datum: Datum | undefined) => string) => string)
    | undefined;
}

/** Where one API shows a result in its own way. New operations need none of this. */
export interface ApiView extends View {
  /** Values for fields that the request leaves out. */
  readonly defaults?: Fields | undefined;
  /** The reply is JSON whatever `Accept` says, and text only with `?format=text`. So it is for all lists, by default. */
  readonly isJson?: boolean | undefined;
  /** The command prints a list as one JSON object, and not as one for each item. */
  readonly isOneObject?: boolean | undefined;
  /** The whole reply of `cordwood nc`, with `--json` or without; undefined: the usual one. */
  readonly reply?: (result: Result, isJson: boolean) => string | undefined;
}

/** What a table says about an operation. */
export interface Declaration extends View {
  /** A few words that begin with a verb, for the list of commands and OpenAPI: `delete a key`. */
  readonly summary: string;
  /**
   * Whole sentences, for `--help`. Default: the summary with an s after its first word, so a summary with two verbs
   * needs a help. The columns of a list and the reasons for exit status 1 are added, unless it names that status.
   */
  readonly help?: string | undefined;
  /** Its number on the wire. Default: the one that the table's `numbers` have for its name. */
  readonly op?: number | undefined;
  /** The level of its part that added it. Replicas apply it only once that level is in force. */
  readonly since?: number | undefined;
  /** It is accepted while the disk or the memory is nearly full. */
  readonly makesRoom?: boolean | undefined;
  /** Its `LIMIT` ends when others have made room, so a job whose handler meets it is postponed instead of failed. */
  readonly limitPasses?: boolean | undefined;
  /** It renews a lease. A caller's rate does not delay it, because the lease would run out meanwhile. */
  readonly renews?: boolean | undefined;
  /** @internal A command that has this field overtakes delayed writes, as a renewal does. */
  readonly overtakesWith?: string | undefined;
  /**
   * A command can be a change of a transaction, and a query one of its conditions: it answers `ok` or `conflict`. The
   * part's `dryRun` must handle it.
   */
  readonly inTransactions?: boolean | undefined;
  /** @internal The level of transactions that such a change needs, if it is not their first. */
  readonly inTransactionsSince?: number | undefined;
  /** @internal It reads and changes no data, so that any user may send it. */
  readonly needsNoPermission?: boolean | undefined;
  /** The fields that callers give. Default: those on the wire. A write that takes `waitMs` can wait for something. */
  readonly takes?: readonly Field[] | undefined;

  /** The body of an answer with the status `ok`. */
  readonly answers?: Shape | undefined;
  /** A flag of the result that says no more than that it was done: `deleted`. */
  readonly confirms?: string | undefined;
  /** The status that makes this flag false. */
  readonly unless?: 'exists' | 'notFound' | undefined;
  /** What the statuses mean, such as `there is no stack {name}`. An answer `false` counts as `notFound`. */
  readonly notFound?: string | undefined;
  readonly conflict?: string | undefined;
  readonly empty?: string | undefined;
  /** @internal What the command says about a result on stderr, where it disturbs no script. */
  readonly remark?: ((result: Result) => string | undefined) | undefined;
  /** The field of the result that is printed item by item. Default: the list of an operation that takes `after`. */
  readonly lists?: string | undefined;
  /** This field of a page's last item is the `after` of the next page. Default: the first one of such a list. */
  readonly pagedBy?: string | undefined;
  /** What the result holds that exists nowhere else, so that an API must not lose it. */
  readonly removes?: 'value' | 'job' | undefined;

  /** Other operations of the table that serve a request with certain fields, such as `popMany` for a `count`. */
  readonly variants?: Readonly<Record<string, (fields: Fields) => boolean>> | undefined;
  /** Further operations of the table that clients send for this one. A permission includes them, and the `variants`. */
  readonly includes?: readonly string[] | undefined;
  /** Executes an operation that is not simply one command or query. It may throw a `CordwoodError`. */
  readonly run?: ((operation: Operation, fields: Fields, send: Send) => Promise<Result | null>) | undefined;
  /**
   * @internal Without a wait or an idempotency key, its function in the data type's `runs` sends exactly one request, and
   * does so before it returns. Pipelines then need not wait for its result.
   */
  readonly sendsAtOnce?: boolean | undefined;
  /** @internal For a request to any machine, in place of `op` and `sends`: writes it, and reads a copy of an answer that is `ok`. */
  readonly wire?:
    | {
        readonly write: (out: ByteWriter, fields: Fields) => void;
        readonly read: (answer: Uint8Array) => Result;
        /** Returns a better message for a `badCommand` with this body, if the request explains it. */
        readonly explain: (refusal: Uint8Array, fields: Fields) => string | undefined;
      }
    | undefined;
  /** The result of `run`, if it has other fields than `answers`. */
  readonly yields?: Shape | undefined;

  /**
   * Its routes: `POST /v1/counters/:name`. Other fields come from the address or the body. Operations share a route
   * with `?count`, for requests that have this parameter, or with `:action=ack`, for those that have this segment.
   */
  readonly http?: string | readonly string[] | undefined;
  /** The body may be the value itself; with `typed`, only if its content type says so. With `json`, it always is, as JSON. */
  readonly wholeBody?: 'any' | 'typed' | 'json' | undefined;
  /** The status of a conflict, if it is not 412. */
  readonly conflictStatus?: 409 | undefined;
  /** Its words and arguments, at the command line, in `nc` and in RESP: `counter add <name> [by]`. Other fields are options. */
  readonly command?: string | undefined;
  /** A short form for `cordwood nc`. A value, or a text written `[reason...]`, is the rest of the line. */
  readonly line?: string | undefined;
  readonly at?: { readonly http?: ApiView; readonly command?: ApiView; readonly line?: ApiView } | undefined;
}

export interface Declared extends Declaration {
  readonly right: 'read' | 'write';
  /** The fields on the wire, after the number. */
  readonly sends: readonly Field[];
}

/**
 * An operation as its table has completed it. The `Operation` of `cordwood/testing` is something else, one call in a
 * history; both are the usual term in their field.
 */
export interface Operation extends Declared {
  readonly table: Table;
  readonly name: string;
  readonly takes: readonly Field[];
  /** The fields of `answers`. */
  readonly answered: readonly Field[];
  /** Its name in the audit log: `counter.add`. */
  readonly audit: string;
}

export interface TableHead {
  /** What the names in the audit log begin with; empty for stacks. */
  readonly name: string;
  /** What a machine must keep for these operations: `counters`. */
  readonly keeps: string;
  readonly numbers: Readonly<Record<string, number>>;
  /** What `refuseWith` says, by code; {0} stands for the first detail. Codes never change, their sentences may. */
  readonly refusals?: Readonly<Record<string, string>> | undefined;
  /** The command that has these operations as its subcommands; stacks have none. */
  readonly group?: { readonly word: string; readonly summary: string; readonly help: string } | undefined;
  /** @internal True if a program has declared the table. The texts of its refusals are then the program's own. */
  readonly isCustom?: boolean;
}

export interface Table<Name extends string = string> extends TableHead {
  readonly operations: Readonly<Record<Name, Operation>>;
}

/** Declares a command, which needs the permission `write`. */
export function write(sends: readonly Field[], declaration: Declaration): Declared {
  return { ...declaration, right: 'write', sends };
}

/** Declares a query, which needs the permission `read`. */
export function read(sends: readonly Field[], declaration: Declaration): Declared {
  return { ...declaration, right: 'read', sends };
}

/** The operations of a table, by name. */
export type Operations<Name extends string> = Readonly<Record<Name, Operation>>;

/** The `refusals` of all tables that the program has loaded. A client reads them without knowing the operation. */
const SENTENCES = new Map<string, string>();

/** Returns the sentence for the code of a refusal; undefined if no table has it. */
export function sentenceFor(code: string): string | undefined {
  return SENTENCES.get(code);
}

const TABLES = new Map<string, Table>();

/** @internal Returns the table of a data type, such as `maps`; undefined if the program has not loaded one. */
export function declaredTable(keeps: string): Table | undefined {
  return TABLES.get(keeps);
}

/** @internal An operation whose commands overtake delayed writes. */
export interface Overtaker {
  /** The data type of its table. */
  readonly keeps: string;
  /** A command overtakes if it has this element, and that is not nil. Element 0 is the operation's number. */
  readonly element: number;
}

const OVERTAKERS = new Map<unknown, Overtaker>();

/** @internal Looks up the number of an operation in the declared tables. */
export function overtakerOf(op: unknown): Overtaker | undefined {
  return OVERTAKERS.get(op);
}

const BY_NUMBER = new Map<number, Operation>();

/** @internal Looks up an operation by its number. If a program's own table has the number too, it returns that operation. */
export function declaredOperation(op: number): Operation | undefined {
  return BY_NUMBER.get(op);
}

/** Declares a table of operations. */
export function operations<Name extends string>(
  head: TableHead,
  declared: Readonly<Record<Name, Declared>>,
): Operations<Name> {
  for (const [code, sentence] of Object.entries(head.refusals ?? {})) SENTENCES.set(code, sentence);
  const made = {} as Record<Name, Operation>;
  const table: Table = { ...head, operations: made };
  TABLES.set(head.keeps, table);
  for (const [name, one] of Object.entries<Declared>(declared)) {
    const op = head.numbers[name];
    if (op !== undefined && (one.renews === true || one.overtakesWith !== undefined)) {
      const element = 1 + one.sends.findIndex((field) => field.name === one.overtakesWith);
      OVERTAKERS.set(op, { keeps: head.keeps, element });
    }
    const answered = fieldsOf(one.answers);
    const audit = head.name === '' ? name : `${head.name}.${name}`;
    made[name as Name] = {
      ...(op === undefined ? {} : { op }),
      ...pagingOf(one.sends, answered),
      ...one,
      takes: one.takes ?? one.sends,
      table,
      name,
      answered,
      audit,
    };
    if (op !== undefined && BY_NUMBER.get(op)?.table.isCustom !== true) BY_NUMBER.set(op, made[name as Name]);
  }
  return made;
}

function pagingOf(
  sends: readonly Field[],
  answered: readonly Field[],
): Pick<Declaration, 'lists' | 'pagedBy'> {
  const list = answered.find(({ type }) => type === 'list');
  if (list === undefined || !sends.some(({ name }) => name === 'after')) return {};
  return { lists: list.name, pagedBy: fieldsOf(list.of)[0]!.name };
}

/** @internal Whether each page of a list ends with `next`, the `after` of the following page, because its items have no keys. */
export function hasCursor({ pagedBy, answered }: Operation): boolean {
  const last = answered.at(-1);
  return pagedBy === 'value' && last?.name === 'next' && last.isNullable === true;
}

/** Returns the `after` of the page that follows an item. An item with only one field is that field's content. */
export function afterOf({ pagedBy }: Operation, item: Datum): Datum {
  return typeof item === 'object' ? (item as Result)[pagedBy!]! : item;
}

/**
 * A `run` for an operation that does only a piece of its work, because one long step would stop the heartbeats. It is
 * repeated from the `after` of its answer until a piece is the last one. The result is the sum of their first fields.
 */
export function inPieces(isLast: (piece: Result, done: number) => boolean): NonNullable<Declaration['run']> {
  return async (operation, fields, send) => {
    const { name } = operation.answered[0]!;
    for (let sum = 0, after: unknown; ;) {
      const piece = (await send(operation, { after, ...fields }))!;
      sum += piece[name] as number;
      if (isLast(piece, piece[name] as number)) return { [name]: sum };
      after = piece['after'];
    }
  };
}

/** Returns the table that has these operations. */
export function tableOf(all: Operations<string>): Table {
  return Object.values(all)[0]!.table;
}
