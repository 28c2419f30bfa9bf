import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { integer } from '../../../protocol/operations/fields.ts';
import type { Datum, Fields } from '../../../protocol/operations/operation.ts';
import {
  malformed,
  millisecondsOf,
  type OperationRequest,
  parseField,
  requestOf,
} from '../../operations/operation-request.ts';
import { parseWords } from '../../operations/words.ts';
import {
  type Command,
  isWord,
  operationCommand,
  type RespContext,
  type RespExtension,
} from '../../server/resp/data-commands.ts';
import { NO_LIST } from '../../server/resp/reply.ts';
import { StackOp, Stacks } from './operations.ts';
import { PushRun } from './push-run.ts';

export const fastPath: NonNullable<RespExtension['fastPath']> = {
  names: /^l?push$/i,
  create: (parser) => new PushRun(parser),
};

/** The Redis commands that mean exactly the same on a stack. */
export const commands: NonNullable<RespExtension['commands']> = {
  lpush: (args, context) => operationCommand(requestFor(context, 'push', args)),
  lpop,
  llen: (args, context) => {
    const size = operationCommand(requestFor(context, 'size', args));
    return { ...size, run: (client, call) => size.run(client, call).catch(zeroIfMissing) };
  },
  lindex: (args, context) => {
    if (args.length !== 2 || !isWord(args[1], '0'))
      throw malformed('a stack shows only its top: LINDEX NAME 0');
    return operationCommand(requestFor(context, 'top', [args[0]!]));
  },
  blpop,
};

/** Parses one of our commands. `--` keeps a name or value that begins with dashes from being an option. */
function requestFor({ vocabulary }: RespContext, word: string, args: readonly Buffer[]): OperationRequest {
  if (args.length === 0) throw malformed('the name of the list is missing');
  const words = [word, '--', ...args];
  return parseWords(vocabulary.find(words)!, words);
}

function zeroIfMissing(error: unknown): 0 {
  if (CordwoodError.is(error) && error.code === 'NOT_FOUND') return 0;
  throw error;
}

const DROPPING_POP = encodeValue([StackOp.pop, 'name', true]);

/** Returns a function that makes pops of one stack. As in Redis, the last value takes the list with it. */
function popsOf(context: RespContext, args: readonly Buffer[]): (more?: Fields) => Command {
  const { fields } = requestFor(context, 'pop', args);
  const dropsEmpty = context.isActive(DROPPING_POP) || undefined;
  return (more) => {
    const request = requestOf(Stacks.pop, { ...fields, ...more });
    return operationCommand({ ...request, fields: { ...request.fields, dropsEmpty } });
  };
}

/** One pop stops at 1 MiB, so a count may take several. A reply is put together in memory, so it ends here. */
const MAX_REPLY_BYTES = 16 << 20;

function lpop(args: readonly Buffer[], context: RespContext): Command {
  if (args.length !== 2) return popsOf(context, args)();
  const text = args[1]!.toString('latin1', 0, 64);
  // Redis takes 64 bits, and programs pass the largest number for "all".
  const count = /^[1-9]\d{15,18}$/.test(text)
    ? Number.MAX_SAFE_INTEGER
    : (parseField(integer('count'), text, 'the count') as number);
  const name = [args[0]!];
  if (count === 0) {
    const size = commands['llen']!(name, context);
    return { ...size, run: async (client, call) => ((await size.run(client, call)) === 0 ? NO_LIST : []) };
  }
  const pop = popsOf(context, name);
  const first = pop({ count });
  const run: Command['run'] = async (client, call) => {
    let values = ((await first.run(client, call)) ?? []) as Uint8Array[];
    let bytes = 0;
    for (let piece = values; piece.length > 0 && values.length < count;) {
      bytes += piece.reduce((sum, { length }) => sum + length, 0);
      if (bytes > MAX_REPLY_BYTES) break;
      // What has been popped exists nowhere else, so it is returned whatever becomes of the rest.
      const rest = pop({ count: count - values.length }).run(client, call);
      piece = ((await rest.catch(() => null)) ?? []) as Uint8Array[];
      values = values.concat(piece);
    }
    return values.length === 0 ? NO_LIST : values;
  };
  return { ...first, way: 'alone', run };
}

function blpop(args: readonly Buffer[], context: RespContext): Command {
  if (args.length !== 2) throw malformed('usage: BLPOP NAME SECONDS, for one stack');
  const text = args[1]!.toString('latin1', 0, 400);
  const seconds = text.trim() === '' ? NaN : Number(text);
  // Earlier versions took a unit, too.
  const ms = Number.isNaN(seconds) ? millisecondsOf(text, 's') : Math.ceil(seconds * 1000);
  if (!(ms >= 0 && ms < Infinity)) throw malformed('the timeout must be a number of seconds; 0: no timeout');
  const pop = popsOf(context, [args[0]!]);
  const key = args[0]!.toString();
  const run: Command['run'] = async (client, call) => {
    for (let leftMs = ms || Infinity; leftMs > 0; leftMs -= MAX_ADMIN_WAIT_MS) {
      const value = await pop({ waitMs: Math.min(leftMs, MAX_ADMIN_WAIT_MS) }).run(client, call);
      if (value !== null) return [key, value as Datum];
    }
    return NO_LIST;
  };
  return { ...pop({ waitMs: 1 }), run };
}
