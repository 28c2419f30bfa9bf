import { frameKind } from '../../../../protocol/client/client-frame.ts';
import type { EntryContent } from '../../../../protocol/client/log-report.ts';
import {
  commandStart,
  DISCARD_KIND,
  frameEnd,
  keyOf,
  RECEIPT_KIND,
  TRIM_KEYS_KIND,
} from '../../../../protocol/client/write-frame.ts';
import { Kind, RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { wordOf } from '../../../../protocol/operations/fields.ts';
import { declaredTable, type Operation } from '../../../../protocol/operations/operation.ts';
import { decodeConfig } from '../../../../protocol/peer/config-codec.ts';
import { recordBodyBytes, recordKind } from '../../../../protocol/record.ts';
import { arrayLength, opOf } from '../../../bytes/msgpack-in-place.ts';
import { NamespaceReader } from '../../../bytes/namespace-reader.ts';
import { type Config, EntryKind } from '../../../core/types.ts';
import type { NamedCall, StateMachine } from '../../../machine/state-machine.ts';
import { counted, oneLine } from '../../../util/text.ts';
import {
  isSecretName,
  itemsOf,
  previewText,
  previewValue,
  REDACTED,
  textOf,
  truncate,
} from './preview-value.ts';

const MAX_COMMANDS_PER_ENTRY = 8;
const MAX_TRANSACTION_STEPS = 3;
const MAX_LINE_LENGTH = 200;
const [NIL, FALSE, TRUE] = [0xc0, 0xc2, 0xc3];

/** Describes log entries for people. Commands are decoded with the declarations of their operations. */
export class EntryDescriber {
  readonly #operations = new Map<number, Operation>();
  readonly #calls: readonly NamedCall[];
  readonly #wrapper = new NamespaceReader();

  constructor({ keeps = [], calls = [] }: Pick<StateMachine, 'keeps' | 'calls'>) {
    this.#calls = calls;
    // A custom machine may use the numbers of any data type that it does not contain.
    for (const { numbers, operations } of keeps.flatMap((type) => declaredTable(type) ?? []))
      for (const [name, op] of Object.entries(numbers))
        if (operations[name] !== undefined) this.#operations.set(op, operations[name]);
  }

  /** Describes the record at `at`. The result does not refer to `bytes`. */
  describe(bytes: Uint8Array, at: number): EntryContent {
    const start = at + RECORD_HEADER_BYTES;
    const body = bytes.subarray(start, start + recordBodyBytes(bytes, at));
    const kind = recordKind(bytes, at);
    if (kind === EntryKind.noop) return content('noop', ['no-op (new leader)']);
    if (kind === EntryKind.config) return content('config', [describeConfig(decodeConfig(body))]);
    if (body.length === 0) return content('tick', ['clock tick']);
    const lines: string[] = [];
    let count = 0;
    for (let frame = 0, end; frame < body.length; frame = end) {
      end = frameEnd(body, frame);
      if (++count <= MAX_COMMANDS_PER_ENTRY) lines.push(this.#describeFrame(body.subarray(frame, end)));
    }
    return content('commands', lines, count - lines.length);
  }

  /** Names a command for the node's log, which must not contain the command's values. */
  nameCommand(command: Uint8Array): string {
    const inner = this.#wrapper.read(command, 0, command.length);
    const op = opOf(command, Math.max(inner, 0), command.length);
    const operation = this.#operations.get(op);
    const custom = op < 0 ? 'a command of the state machine' : `the command with operation number ${op}`;
    const name = operation === undefined ? custom : `the command "${nameOf(operation)}"`;
    return inner < 0 ? name : `${name} in the namespace ${previewText(this.#wrapper.name(command, inner))}`;
  }

  #describeFrame(frame: Uint8Array): string {
    switch (frameKind(frame, 0)) {
      case Kind.command:
      case Kind.keyedCommand: {
        const start = commandStart(frame, 0, frame.length);
        if (start < 0) return 'malformed command';
        const command = this.#describeWithNamespace(frame.subarray(start));
        const key = keyOf(frame, 0);
        return key === null
          ? command
          : `${command} --idempotency-key ${previewText(Buffer.from(key).toString())}`;
      }
      // The nonce and the ID of a session are omitted, because they would let the reader use that session.
      case Kind.openSession:
        return 'open session';
      case Kind.closeSession:
        return 'close session';
      case Kind.keepAlive:
        return 'keep session alive';
      case RECEIPT_KIND:
        return 'record the result of an admin request';
      case TRIM_KEYS_KIND:
        return 'trim idempotency keys';
      case DISCARD_KIND:
        return 'discard lost data';
      default:
        return `unknown frame <${frame.length} bytes>`;
    }
  }

  #describeWithNamespace(command: Uint8Array): string {
    const inner = this.#wrapper.read(command, 0, command.length);
    if (inner < 0) return this.#describeCommand(command);
    const namespace = previewText(this.#wrapper.name(command, inner));
    return `[${namespace}] ${this.#describeCommand(command.subarray(inner))}`;
  }

  #describeCommand(command: Uint8Array, isStep = false): string {
    const op = opOf(command, 0, command.length);
    const operation = this.#operations.get(op);
    if (operation === undefined) return this.#describeCall(command, op) ?? `command ${previewValue(command)}`;
    const { sends, command: usage = '' } = operation;
    const words = [nameOf(operation)];
    let isSecret = false;
    for (const [i, value] of itemsOf(command, sends.length + 1)
      .slice(1)
      .entries()) {
      const field = sends[i]!;
      const isOption = field.isOptional === true && !usage.includes(`[${field.name}]`);
      if (field.isOptional === true && (value[0] === NIL || (field.type === 'flag' && value[0] === FALSE)))
        continue;
      if (isOption) words.push(`--${wordOf(field)}`);
      if (isOption && field.type === 'flag' && value[0] === TRUE) continue;
      if (isSecret || field.isSecret === true || isSecretName(field.name)) words.push(REDACTED);
      else if (field.names === 'requests' && !isStep) words.push(this.#describeSteps(value));
      else words.push(previewValue(value) + (field.type === 'time' ? 'ms' : ''));
      isSecret ||= field.type === 'text' && isSecretName(textOf(value));
    }
    return words.join(' ');
  }

  #describeSteps(list: Uint8Array): string {
    const steps = itemsOf(list, MAX_TRANSACTION_STEPS).map((step) => this.#describeCommand(step, true));
    const more = arrayLength(list, 0, list.length) - steps.length;
    return `(${steps.join('; ')}${more > 0 ? `; +${more} more` : ''})`;
  }

  /** Describes `[name, input]` of `defineMachine` or `[op, name, input]` of `definePart`; null for anything else. */
  #describeCall(command: Uint8Array, op: number): string | null {
    const isArray = arrayLength(command, 0, command.length) >= 0;
    const [first, input] = isArray ? itemsOf(command, 3).slice(op < 0 ? 0 : 1) : [command];
    const name = first && textOf(first);
    const call = this.#calls.find((one) => one.name === name && (one.part?.op ?? -1) === Math.max(op, -1));
    if (call === undefined) return null;
    const words = call.part === undefined ? [call.name] : [call.part.name, call.name];
    if (input !== undefined && input[0] !== NIL)
      words.push(isSecretName(call.name) ? REDACTED : previewValue(input));
    return words.join(' ');
  }
}

function nameOf({ audit, command: usage = '' }: Operation): string {
  return usage.split(/ [<[]/, 1)[0] || audit.replace('.', ' ');
}

function content(kind: EntryContent['kind'], lines: readonly string[], more = 0): EntryContent {
  return { kind, lines: lines.map((line) => truncate(oneLine(line), MAX_LINE_LENGTH)), more };
}

function describeConfig({ voters, outgoing, learners, features = [] }: Config): string {
  const parts = [`voters ${voters.join()}`];
  if (outgoing.length > 0) parts.push(`joint with ${outgoing.join()}`);
  if (learners.length > 0) parts.push(`learners ${learners.join()}`);
  if (features.length > 0) parts.push(counted(features.length, 'feature'));
  return `config: ${parts.join('; ')}`;
}
