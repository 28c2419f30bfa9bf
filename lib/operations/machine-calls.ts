import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { MAX_RESPONSE_DEPTH, msgpackEnd } from '../../protocol/msgpack/msgpack-scan.ts';
import { writeArrayHeader } from '../../protocol/msgpack/msgpack-write.ts';
import { writeValue } from '../../protocol/msgpack/msgpack.ts';
import { integer, optional, text, value } from '../../protocol/operations/fields.ts';
import {
  type Declaration,
  type Fields,
  type Operations,
  operations,
  read,
  type Result,
  write,
} from '../../protocol/operations/operation.ts';
import { headerBytes, strLength } from '../bytes/msgpack-in-place.ts';
import { jsonOf } from './encoded-value.ts';
import { Vocabulary } from './words.ts';

/*
 * The commands and queries of a program's own state machine, for HTTP, the command, `nc` and RESP. They are sent as
 * `client.for(machine)` sends them, so an idempotency key holds across all interfaces. The machine itself refuses unknown names.
 */

const NIL = Uint8Array.of(0xc0);
const input = (help: string) => value({ isJson: true, word: 'json', json: 'input', help });
const OP = optional(integer('op', { min: 500, max: 1023, help: 'the op of a part made with definePart' }));

/** Writes `[op, name, input]` without the fields that are missing; without a name, only the input. */
function writeCall(out: ByteWriter, { op, name, value }: Fields): void {
  if (name !== undefined) {
    writeArrayHeader(out, 1 + Number(op !== undefined) + Number(value !== undefined));
    if (op !== undefined) writeValue(out, op);
    writeValue(out, name);
  }
  if (value !== undefined) out.bytes(value as Uint8Array);
}

/** A machine that takes bytes may answer with nothing, or with bytes that cannot be shown as JSON. */
function resultOf(answer: Uint8Array, outcome: CordwoodError['outcome']): Result {
  if (answer.length === 0) return { value: NIL };
  if (msgpackEnd(answer, 0, answer.length, MAX_RESPONSE_DEPTH) === answer.length) return { value: answer };
  const message =
    'the state machine has answered, but not with one msgpack value: use client.command() or client.query()';
  throw new CordwoodError('PROTOCOL_ERROR', message, { outcome });
}

/** How the built-in types refuse a call that has no op, and how a machine with collections refuses one that has no name. */
const NO_OP = 'A command is an array [op, …].';
const NO_NAME = /^Not a (?:command|query)\. Send \[name, input\] with one of these names: (.*)$/s;
const ONLY_IN_DEFAULT = 'exists only in the namespace "default"';

/** Explains why a call has reached no command or query. The machine's own texts are stored, so they cannot change. */
function explain(call: 'command' | 'query', refusal: Uint8Array, { op, name }: Fields): string | undefined {
  if (strLength(refusal, 0, refusal.length) < 0) return undefined;
  const written = new TextDecoder().decode(refusal.subarray(headerBytes(refusal[0]!)));
  const names = NO_NAME.exec(written)?.[1];
  if (op !== undefined && (written === 'Unknown operation.' || names !== undefined))
    return (
      `no part has the op ${op as number}: leave op out, unless the ${call} is for a part made with definePart. ` +
      `Such a part ${ONLY_IN_DEFAULT}, and only once all nodes have it`
    );
  const unnamed = `the ${call} has no name: put its name before the JSON, or at the end of the URL's path`;
  if (names !== undefined) return `${unnamed}. Use one of these names: ${names}`;
  if (written !== NO_OP) return undefined;
  return name === undefined
    ? `${unnamed}. If it has one, check that the nodes run a custom machine, which ${ONLY_IN_DEFAULT}`
    : `no custom machine takes this ${call}: check that the nodes run one. It ${ONLY_IN_DEFAULT}`;
}

function common(verb: 'send' | 'ask', call: 'command' | 'query'): Omit<Declaration, 'summary'> {
  // `nc` prints JSON, also for text.
  const reply = (result: Result, isJson: boolean): string | undefined =>
    isJson ? undefined : jsonOf(result['value'] as Uint8Array);
  return {
    wire: {
      write: writeCall,
      read: (answer) => resultOf(answer, verb === 'send' ? 'unknown' : 'not_applied'),
      explain: (refusal, fields) => explain(call, refusal, fields),
    },
    answers: value({ isJson: true }),
    shows: 'result=value',
    wholeBody: 'json',
    at: { command: { reply } },
  };
}

function named(verb: 'send' | 'ask', call: 'command' | 'query'): Declaration {
  return {
    ...common(verb, call),
    summary: `send a ${call} to a custom state machine`,
    help:
      `Sends a ${call} to a custom state machine, and prints its result. JSON without a name is the whole ${call}, for a ` +
      'machine whose calls have no names. A refusal has exit status 2, and shows its reason in brackets.',
    takes: [
      text('name', { help: `name of the ${call}` }),
      optional(input('the input as JSON, or - to read stdin')),
      OP,
    ],
    variants: { [`${verb}Whole`]: (fields) => !('name' in fields) },
    http: `POST /v1/machine/${verb}/:name`,
    command: `${verb} <name> [value]`,
  };
}

function whole(verb: 'send' | 'ask', call: 'command' | 'query'): Declaration {
  return {
    ...common(verb, call),
    summary: `send a ${call} that has no name`,
    takes: [input(`the whole ${call} as JSON`)],
    http: `POST /v1/machine/${verb}`,
  };
}

export const MachineCalls: Operations<'send' | 'ask' | 'sendWhole' | 'askWhole'> = operations(
  { name: 'machine', keeps: 'commands', numbers: {}, isCustom: true },
  {
    send: write([], named('send', 'command')),
    ask: read([], named('ask', 'query')),
    sendWhole: write([], whole('send', 'command')),
    askWhole: read([], whole('ask', 'query')),
  },
);

/** `send` and `ask` as words. */
export const MACHINE_WORDS: Vocabulary = new Vocabulary(Object.values(MachineCalls));
