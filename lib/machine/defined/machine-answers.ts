import { Encoder, type ExtData, ExtensionCodec } from '@msgpack/msgpack';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Misfit, ValueWriter } from '../../../protocol/msgpack/value-writer.ts';
import { writeString } from '../../../protocol/msgpack/msgpack-write.ts';

/*
 * Encodes answers of defined machines as msgpack.
 *
 * Answers to commands are part of the replicated state. Nodes compare them, and a node that differs from a majority
 * stops. A replay must repeat them, too. So the bytes must never change,
 * and everything that a stored log has accepted must still be accepted, even an Error, which becomes `{}`. Answers to queries
 * come from one node only, and follow the rules for all other values.
 *
 * That is why answers to commands keep the library's encoder, although `ValueWriter` writes everything else: it refuses
 * values that the library accepts, and encodes some, such as −0, differently.
 */

/**
 * Maximum nesting depth of an answer. It is higher than for values that clients send, because a client that reads the
 * raw bytes can handle it.
 */
const MAX_DEPTH = 1000;

class ResultCodec extends ExtensionCodec {
  override tryToEncode(object: unknown, context: undefined): ExtData | null {
    if (typeof object === 'object' && object !== null) assertResult(object);
    return super.tryToEncode(object, context);
  }
}

/**
 * Refuses what msgpack cannot represent. It uses `instanceof`: otherwise a replay would refuse objects
 * from another realm that were accepted.
 */
function assertResult(object: object): void {
  if (ArrayBuffer.isView(object)) {
    if (!(object instanceof Uint8Array))
      throw new TypeError('of the typed arrays only a Uint8Array is a msgpack value');
  } else if (
    object instanceof Map ||
    object instanceof Set ||
    object instanceof ArrayBuffer ||
    object instanceof Promise
  ) {
    throw new TypeError(
      `a ${object.constructor.name} is not a msgpack value; use an array, a plain object or a Uint8Array`,
    );
  } else if (object instanceof Date && Number.isNaN(object.getTime())) {
    throw new TypeError('an invalid Date is not a msgpack value');
  }
}

// Undefined properties are left out of an answer.
const forResults = { ignoreUndefined: true, maxDepth: MAX_DEPTH, extensionCodec: new ResultCodec() };
/** An encoder keeps the largest buffer that it has ever needed. Above this size, the encoder itself is replaced. */
const KEPT_ENCODER_BYTES = 1 << 20;
let results = new Encoder(forResults);

/**
 * Encodes the answer to a command. The bytes are valid until the next call.
 *
 * @throws TypeError for what msgpack cannot represent: a Map, a Set, a function, a bigint
 */
export function encodeResult(result: unknown): Uint8Array {
  const bytes = results.encodeSharedRef(result);
  if (bytes.buffer.byteLength > KEPT_ENCODER_BYTES) results = new Encoder(forResults);
  return bytes;
}

class AnswerWriter extends ValueWriter {
  /** If a string was cut in the middle of a character, a replacement character stands for the half that is left. */
  protected override text(out: ByteWriter, text: string): void {
    if (!writeString(out, text)) writeString(out, text.replaceAll(/\p{Surrogate}/gu, '\ufffd'));
  }

  /** Refused, as in answers to commands. */
  protected override bigint(): void {
    throw new Misfit(TypeError, 'a BigInt is not a msgpack value here: use a string');
  }
}

const answers = new AnswerWriter(MAX_DEPTH);

/**
 * Encodes the answer to a query.
 *
 * @throws TypeError for values that would arrive changed; only the client that asked gets the error
 */
export function encodeAnswer(answer: unknown): Uint8Array {
  const out = new ByteWriter(256);
  answers.write(out, answer);
  return out.take();
}
