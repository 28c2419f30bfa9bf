import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { sentenceFor } from '../../../protocol/operations/operation.ts';
import { writeArrayHeader, writeNil, writeText, writeUint } from '../../bytes/msgpack-in-place.ts';

/*
 * What people read when a machine refuses a command.
 *
 * Replicas compare their answers, also while a cluster is being upgraded, and a node that differs from a majority stops.
 * So a machine answers with bytes that never change, and the sentences are added where the answer is read.
 *
 * This also holds for the texts of `badCommand` and `limit`, which replicas do not compare. The length of a stored response
 * counts towards `maxSessionBytes`, `maxAnswerBytes` and `maxKeyBytes`, which decide whether later commands run. With a longer
 * text, a replay would refuse commands that were acknowledged. test/machine/applied-texts.slow.test.ts pins every text.
 */

/** Refuses a command: writes a code from the `refusals` of its table with its details, and returns `status`. */
export function refuseWith(
  out: ByteWriter,
  status: number,
  code: string,
  ...details: readonly (number | string)[]
): number {
  writeArrayHeader(out, 1 + details.length);
  writeText(out, code);
  for (const detail of details) {
    if (typeof detail === 'number') writeUint(out, detail);
    else writeText(out, detail);
  }
  return status;
}

const FAILURE_BYTES = 512;

/**
 * Cuts or pads the text of an unexpected exception to a fixed number of bytes. V8 rewords its errors between versions
 * of Node, and the stored response must be equally long on every replica.
 */
export function withFixedSize(text: string): string {
  const bytes = Buffer.alloc(FAILURE_BYTES, ' ');
  // This writes no partial character.
  bytes.write(text);
  return bytes.toString();
}

/** Answers a condition of a transaction. */
export function verdict(out: ByteWriter, holds: boolean): number {
  writeNil(out);
  return holds ? Status.ok : Status.conflict;
}

const GIVE_PART =
  'give its part to combine(): QueuePart for queues and cron, MapPart for maps, caches and topics, ' +
  'CounterPart for counters and rate limiters, LockPart for locks, TransactionPart for transactions';

/**
 * Sentences that `apply` has written in a release, and therefore writes permanently. The text on the right is shown instead.
 */
const CORRECTED: readonly (readonly [RegExp, string])[] = [
  [/^Unknown operation\.$/, `the machine does not know this operation: upgrade all nodes, or ${GIVE_PART}`],
  [/^The command has too many fields\.$/, '$& If it uses a new feature, upgrade all nodes.'],
  // The response does not say which limit applies, and a client does not know the options of the machine.
  [
    /^(The stacks have reached their limit)\.$/,
    '$1 of 1000000 stacks, or the maxStacks or maxBytes that was given to StackMachine. ' +
      'Until the upgrade of an older cluster is activated, they are also limited to 4294967296 bytes.',
  ],
  [/^(The maps have reached their limit)\.$/, '$1 of 4294967296 bytes.'],
  // Few callers write the array themselves.
  [/^(There is no (?:command|query) ".*"\.) Send \[name, input\] with (one of these names: )/s, '$1 Use $2'],
  // A machine of the user's gets the operations for which there is no part.
  [/^Not a (command|query)\. Send .*$/s, `$& If this request came from a built-in data type, ${GIVE_PART}.`],
  [
    /^((?:Condition \d+ does not hold: )?the key has revision \d+), and it was to be new$/,
    '$1, but it must not exist yet',
  ],
];

/** Returns the sentence for the body of a refusal; undefined if it has none. */
export function sentenceOf(body: unknown): string | undefined {
  if (typeof body === 'string') {
    if (body.startsWith('The command failed: ')) return body.trimEnd();
    const correction = CORRECTED.find(([written]) => written.test(body));
    return correction === undefined ? body : body.replace(...correction);
  }
  if (!Array.isArray(body) || typeof body[0] !== 'string') return undefined;
  const [code, ...details] = body as [string, ...unknown[]];
  // A newer node may send a code that this client does not know.
  return sentenceFor(code)?.replace(/\{(\d)\}/g, (_, place: string) => String(details[Number(place)]));
}
