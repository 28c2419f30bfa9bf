import { request } from 'node:http';
import { connect } from 'node:net';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import { VOCABULARY } from '../../../lib/built-in/vocabulary.ts';
import type { Client } from '../../../lib/client.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { renamed } from '../../../lib/data/stacks/resp.ts';
import { MAX_STEPS, Transactions } from '../../../lib/data/transactions/operations.ts';
import { planOf } from '../../../lib/operations/operation-plan.ts';
import { sendBody } from '../../../lib/operations/run-operation.ts';
import { addressesOf } from '../../../lib/server/routes/operation-routes.ts';
import { jsonName } from '../../../lib/server/routes/request-fields.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { writeArrayHeader } from '../../../protocol/msgpack/msgpack-write.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { type Field, fieldsOf } from '../../../protocol/operations/fields.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { PREPARE, Stock } from './costly-data.ts';
import {
  jsonList,
  jsonValue,
  MAX_BYTES,
  packed,
  packedList,
  packedValue,
  type Shape,
} from './costly-values.ts';

/*
 * Derives the most expensive requests within the limits from the tables of operations. A test sends them all to a node with
 * a small heap, and `npm run bench -- pauses operations` measures how long each blocks a node.
 */

export type Interface = 'binary' | 'HTTP' | 'HTTP text' | 'RESP';

export interface CostlyRequest {
  readonly operation: Operation;
  readonly via: Interface;
  /** The field that is made as expensive as possible; undefined if only the response is. */
  readonly field: Field | undefined;
  /** Whether that field is a structure which gets a value of the wrong form, so that the request must be refused. */
  readonly isInvalid: boolean;
  /** For example `maps.put value`. */
  readonly name: string;
}

/** `code` is `OK` for an answer, and otherwise the code of the refusal. */
export interface Outcome {
  readonly code: string;
  readonly message?: string;
}

const TIMEOUT_MS = 120_000;
/** RESP allows 65,536 words. */
const MAX_WORDS = 65_000;

const isLarge = ({ type }: Field): boolean => ['value', 'values', 'data', 'list'].includes(type);
const syntaxOf = (operation: Operation) => VOCABULARY.commands.find((one) => one.operation === operation);

function requestsOf(operation: Operation): CostlyRequest[] {
  const { op, http, table, sends, takes, yields, answers, right } = operation;
  const hasLargeAnswer = fieldsOf(yields ?? answers).some(isLarge);
  const interfaces: [Interface, boolean][] = [
    ['binary', op !== undefined],
    ['HTTP', http !== undefined],
    ['HTTP text', http !== undefined && hasLargeAnswer && right === 'read'],
    ['RESP', syntaxOf(operation) !== undefined],
  ];
  return interfaces.flatMap(([via, isOffered]) => {
    const large = (via === 'binary' ? sends : takes).filter(isLarge);
    const fields = large.length === 0 && hasLargeAnswer ? [undefined] : large;
    return (isOffered ? fields : []).flatMap((field) => {
      const name = `${table.keeps}.${operation.name} ${field?.name ?? ''}`.trim();
      const valid = { operation, via, field, isInvalid: false, name };
      if (field?.type !== 'data') return [valid];
      const invalid = { ...valid, isInvalid: true, name: `${name}, invalid` };
      return field.name === 'changes' ? [valid, invalid] : [invalid];
    });
  });
}

/** For each operation that takes or returns a list or a value, a request on each interface, for each such field. */
export const COSTLY_REQUESTS: readonly CostlyRequest[] = OPERATIONS.flatMap(requestsOf);

/** Sends costly requests to one node. */
export class CostlyCaller {
  readonly #address: URL;
  readonly #client: Client;
  readonly #shared = new Map<string, Promise<Fields>>();
  #names = 0;

  constructor(address: string, client: Client) {
    this.#address = new URL(`http://${address}`);
    this.#client = client;
  }

  /** Stores the data that a request needs, and resolves to a function that sends the request. */
  async prepare(costly: CostlyRequest, shape: Shape): Promise<() => Promise<Outcome>> {
    const { operation, via } = costly;
    const given = fieldsFor(costly, shape, await this.#stock(operation, shape));
    if (via === 'RESP') {
      const command = respCommand(costly, shape, given);
      return () => this.#sendResp(command);
    }
    if (via !== 'binary') {
      const asked = httpRequest(costly, shape, given);
      return () => this.#sendHttp(asked);
    }
    const body = binaryBody(costly, shape, given);
    return () => this.#sendBinary(operation, body);
  }

  #stock(operation: Operation, shape: Shape): Promise<Fields> {
    const { keeps } = operation.table;
    const make = async (): Promise<Fields> => {
      const name = `costly${++this.#names}`;
      return { name, ...(await PREPARE[keeps]!(new Stock(this.#client, name, shape), operation)) };
    };
    // The changes of a map are retained only for a while.
    if (operation.right === 'write' || operation === Maps.changes) return make();
    const key = `${keeps} ${shape}`;
    if (!this.#shared.has(key)) this.#shared.set(key, make());
    return this.#shared.get(key)!;
  }

  async #sendBinary(operation: Operation, body: Uint8Array): Promise<Outcome> {
    const { send = sendBody } = planOf(operation);
    try {
      const answer = await send(this.#client, operation, body, { timeoutMs: TIMEOUT_MS });
      if (answer.status === Status.ok || answer.status === Status.empty) return { code: 'OK' };
      const message = Buffer.from(answer.body.subarray(0, 200)).toString();
      return { code: errorCodeOfStatus(answer.status) ?? `status ${answer.status}`, message };
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      return { code: error.code, message: error.message };
    }
  }

  #sendHttp({ method, path, body }: HttpRequest): Promise<Outcome> {
    const headers = {
      'content-type': 'application/json',
      'x-timeout-ms': '60000',
      accept: 'application/json',
    };
    return new Promise((resolve) => {
      const lost = ({ message }: Error): void => resolve({ code: 'CONNECTION_LOST', message });
      request(new URL(path, this.#address), { method, headers, agent: false }, (incoming) => {
        const isOk = incoming.statusCode! < 300;
        let text = '';
        incoming.on('data', (chunk: Buffer) => (text += isOk ? '' : chunk.toString())).on('error', lost);
        incoming.on('end', () =>
          resolve(isOk ? { code: 'OK' } : (JSON.parse(text) as { error: Outcome }).error),
        );
      })
        .on('error', lost)
        .end(body);
    });
  }

  #sendResp(command: Buffer): Promise<Outcome> {
    const last = '$3\r\nEND\r\n';
    const socket = connect(Number(this.#address.port), this.#address.hostname);
    socket.write(Buffer.concat([command, respWords(['ECHO', 'END'])]));
    return new Promise((resolve) => {
      let [head, tail] = ['', ''];
      socket.on('error', () => {}).on('close', () => resolve({ code: 'CONNECTION_LOST', message: head }));
      socket.on('data', (chunk: Buffer) => {
        if (head.length < 300) head += chunk.toString('latin1', 0, 300);
        tail = (tail + chunk.subarray(-last.length).toString('latin1')).slice(-last.length);
        if (tail !== last) return;
        const code = head.startsWith('-') ? (/^-(?:ERR )?([A-Z_]+) /.exec(head)?.[1] ?? 'ERR') : 'OK';
        resolve(code === 'OK' ? { code } : { code, message: head });
        socket.destroy();
      });
    });
  }
}

/** Returns the small fields of a request: those that it needs, and those that make its response large. */
function fieldsFor({ operation, via, field: costly }: CostlyRequest, shape: Shape, stock: Fields): Fields {
  const given: Record<string, unknown> = {};
  for (const field of via === 'binary' ? operation.sends : operation.takes) {
    const { name, type, min, max, isOptional } = field;
    if (field === costly || (name === 'value' && costly?.type === 'values')) continue;
    // As a filter of a list, a key would leave only one item.
    if (name === 'key' && isOptional === true && via === 'binary') continue;
    if (name in stock) given[name] = stock[name];
    else if (['withValues', 'whole'].includes(name)) given[name] = true;
    else if (name === 'limit' || (name === 'count' && (isOptional !== true || shape === 'many tiny values')))
      given[name] = Math.min(max, 1_000_000);
    else if (isOptional === true && name !== 'changes') continue;
    else if (type === 'text') given[name] = name === 'to' ? `${stock['name'] as string}-to` : name;
    else if (type === 'data') given[name] = name === 'rule' ? 3_600_000 : [];
    else given[name] = Math.max(min, type === 'time' ? 60_000 : 1);
  }
  return given;
}

/** Returns how many values a field of several gets, and their size. */
function valuesOf(
  operation: Operation,
  { max }: Field,
  shape: Shape,
  maxCount = Infinity,
): [count: number, bytes: number] {
  const most = operation.table.operations[`${operation.name}Many`]?.takes.find(
    ({ type }) => type === 'values',
  );
  const count = Math.min(
    max,
    most?.max ?? max,
    shape === 'many tiny values' ? Math.min(maxCount, MAX_BYTES / 2) : 16,
  );
  return [count, shape === 'many tiny values' ? 1 : MAX_BYTES / count - 20];
}

/** Returns as many changes as a transaction takes, or else one with the largest value. */
function changesOf(operation: Operation, shape: Shape, name: string, isWire: boolean): string {
  const isCommit = operation === Transactions.commit;
  const change = (key: number, value: string): string => {
    if (isWire) return `[${isCommit ? `${Maps.put.op!},` : ''}"${name}","${key}",${value}]`;
    return `{${isCommit ? '"op":"maps.put","name"' : '"map"'}:"${name}","key":"${key}","value":${value}}`;
  };
  if (shape !== 'many tiny values') return `[${change(0, jsonValue(shape, MAX_BYTES))}]`;
  const value = jsonValue(shape, MAX_BYTES / MAX_STEPS - 80);
  return `[${Array.from({ length: MAX_STEPS }, (_, key) => change(key, value)).join()}]`;
}

function jsonContent({ operation, field, isInvalid }: CostlyRequest, shape: Shape, given: Fields): string {
  if (field!.type === 'data' && !isInvalid) return changesOf(operation, shape, nameIn(given), false);
  if (field!.type !== 'values') return jsonValue(shape, MAX_BYTES, field!.max);
  const [count, bytes] = valuesOf(operation, field!, shape);
  return jsonList(jsonValue(shape, bytes), count);
}

function packedContent(
  { operation, field, isInvalid }: CostlyRequest,
  shape: Shape,
  given: Fields,
): Uint8Array {
  if (field!.type === 'data' && !isInvalid) return packed(changesOf(operation, shape, nameIn(given), true));
  if (field!.type !== 'values') return packedValue(shape, Math.min(field!.max, MAX_BYTES));
  const [count, bytes] = valuesOf(operation, field!, shape);
  return packedList(packedValue(shape, bytes), count);
}

const nameIn = ({ name = 'changes' }: Fields): string => name as string;

function binaryBody(costly: CostlyRequest, shape: Shape, given: Fields): Uint8Array {
  const { op, sends } = costly.operation;
  const contents = sends.map((field) => {
    if (field === costly.field) return packedContent(costly, shape, given);
    const content = given[field.name] ?? field.fallback;
    return content === undefined ? undefined : encodeValue(content);
  });
  while (contents.length > 0 && contents.at(-1) === undefined) contents.pop();
  const out = new ByteWriter();
  writeArrayHeader(out, 1 + contents.length);
  for (const content of [encodeValue(op), ...contents]) out.bytes(content ?? encodeValue(null));
  return out.take();
}

interface HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly body: Buffer | undefined;
}

function httpRequest(costly: CostlyRequest, shape: Shape, given: Fields): HttpRequest {
  const { operation, field, via } = costly;
  const { method, path, parts, segment, parameter } = addressesOf(operation)[0]!;
  const segments = path.slice(1).split('/');
  for (const { name, at } of parts) segments[at] = String(given[name]);
  if (segment !== undefined) segments[segment.at] = segment.text;
  const query = new URLSearchParams(parameter);
  if (via === 'HTTP text') query.set('format', 'text');
  for (const one of operation.takes)
    if (one.name in given && !parts.some(({ name }) => name === one.name))
      query.set(jsonName(one), wordOf(given[one.name]));
  const body = field && Buffer.from(`{"${jsonName(field)}":${jsonContent(costly, shape, given)}}`);
  return { method, path: `/${segments.join('/')}?${query.toString()}`, body };
}

function respCommand(costly: CostlyRequest, shape: Shape, given: Fields): Buffer {
  const { operation, field } = costly;
  const { words, args, options } = syntaxOf(operation)!;
  const wordsOf = (one: Field): string[] => {
    if (one.name === 'value' && field?.type === 'values') {
      const [count, bytes] = valuesOf(operation, field, shape, MAX_WORDS);
      return Array<string>(count).fill(jsonValue(shape, bytes));
    }
    if (one === field) return [jsonContent(costly, shape, given)];
    return one.name in given ? [wordOf(given[one.name]) + (one.type === 'time' ? 'ms' : '')] : [];
  };
  const flags = [...options].flatMap(([flag, one]) => wordsOf(one).map((word) => `${flag}=${word}`));
  if (field !== undefined && field.type !== 'data') flags.push('--json-value');
  const group = renamed.has(operation) ? ['stack'] : [];
  return respWords([...group, ...words, ...flags, ...args.flatMap(({ field: one }) => wordsOf(one))]);
}

function wordOf(content: unknown): string {
  return typeof content === 'string' ? content : JSON.stringify(content);
}

function respWords(words: readonly string[]): Buffer {
  return Buffer.from(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`);
}
