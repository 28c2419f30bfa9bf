import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { sentenceFor } from '../../../protocol/operations/operation.ts';
import { writeArrayHeader, writeNil, writeText, writeUint } from '../../bytes/msgpack-in-place.ts';

/*
 * What people read when a machine refuses a command.
 *
 * Replicas compare their answers, also while a cluster is being upgraded, and a node that differs from a majority stops.
 * So a machine answers with bytes that never change, and the sentences are added where the answer is read. Only
 * the texts of `badCommand` and `limit` are not compared: those may be corrected where they are.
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

/** Answers a condition of a transaction. */
export function verdict(out: ByteWriter, holds: boolean): number {
  writeNil(out);
  return holds ? Status.ok : Status.conflict;
}

const GIVE_PART =
  'give its part to combine(): QueuePart for queues and cron, MapPart for maps, caches and topics, ' +
  'CounterPart for counters and rate limiters, LockPart for locks, TransactionPart for transactions';

/**
 * Sentences that version 0.1.0 answered with. Its replicas compare every letter, so `apply` writes them permanently, and
 * what is on the right is shown instead.
 */
const CORRECTED: readonly (readonly [RegExp, string])[] = [
  [/^Unknown operation\.$/, `the machine does not know this operation: upgrade all nodes, or ${GIVE_PART}`],
  [/^The command has too many fields\.$/, '$& If it uses a new feature, upgrade all nodes.'],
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
    const correction = CORRECTED.find(([written]) => written.test(body));
    return correction === undefined ? body : body.replace(...correction);
  }
  if (!Array.isArray(body) || typeof body[0] !== 'string') return undefined;
  const [code, ...details] = body as [string, ...unknown[]];
  // A newer node may send a code that this client does not know.
  return sentenceFor(code)?.replace(/\{(\d)\}/g, (_, place: string) => String(details[Number(place)]));
}
