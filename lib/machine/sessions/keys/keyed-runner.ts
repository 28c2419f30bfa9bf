import { type ByteWriter, viewOf } from '../../../../protocol/byte-writer.ts';
import { KEY_LENGTH_BYTES, keyEnd } from '../../../../protocol/client/write-frame.ts';
import { Status } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { namespaceOfRequest } from '../../../bytes/namespace-reader.ts';
import { bytesOf } from '../../../bytes/short-copy.ts';
import { KEY_OWNER_LEVEL, KEY_RETENTION_LEVEL } from '../../engine-levels.ts';
import type { ApplyMeta } from '../../state-machine.ts';
import type { DoubtfulRefusals } from '../doubtful-refusals.ts';
import type { MachineChanges } from '../machine-changes.ts';
import { DIGEST_BYTES } from '../receipt.ts';
import { malformed } from '../response-frame.ts';
import {
  ANY_ATTEMPT,
  digestsOf,
  fingerprintOf,
  isSameCommand,
  MAX_FINGERPRINTED_BYTES,
  sha256Of,
} from './command-digest.ts';
import { NO_OWNER, ownerIn, ownerOf, withOwner } from './key-owners.ts';
import type { KeyedAnswer, NewAnswer } from './key-record.ts';
import { KeyedAnswers, type KeyLimits, MAX_DISPLACED_KEYS } from './keyed-answers.ts';
import { numbered } from './numbered-keys.ts';

/** The response to a request whose idempotency key is already recorded. */
export interface RepeatedAnswer {
  readonly status: number;
  readonly body: Uint8Array;
}

/** Runs a command only once, however many frames contain its idempotency key. */
export class KeyedRunner {
  answers: KeyedAnswers = new KeyedAnswers();
  /** How many evicted keys are still retained for a few minutes. Only tests lower this limit. */
  maxDisplacedKeys: number = MAX_DISPLACED_KEYS;
  readonly #changes: MachineChanges;
  readonly #limits: KeyLimits;
  readonly #clock: { readonly timeMs: number };
  readonly #doubts: DoubtfulRefusals;

  constructor(
    changes: MachineChanges,
    limits: KeyLimits,
    clock: { readonly timeMs: number },
    doubts: DoubtfulRefusals,
  ) {
    this.#doubts = doubts;
    this.#changes = changes;
    this.#limits = limits;
    this.#clock = clock;
    changes.onNamespaceDropped = (namespace) => {
      if (changes.engineLevel >= KEY_OWNER_LEVEL) this.answers.dropAllOf(ownerOf(namespace));
    };
  }

  /** Applies the body of a keyed command, `bytes[start, end)`. Writes the answer's body to `out` and returns its status. */
  command(
    bytes: Uint8Array,
    view: DataView,
    start: number,
    end: number,
    out: ByteWriter,
    meta: ApplyMeta,
  ): number {
    const changes = this.#changes;
    const keyAt = start + KEY_LENGTH_BYTES;
    const at = keyEnd(bytes, start, end);
    if (at < 0) return malformed(out, 'an idempotency key has 1 to 255 bytes');
    const hash = this.answers.hashOf(view, keyAt, at);
    const known = this.answers.find(hash, view, keyAt, at);
    if (known !== undefined) return answerWith(out, repeatOf(known, this.digestOf(bytes, at, end)));

    const { engineLevel } = changes;
    const isAttempt = changes.isAttempt(bytes, at, end);
    const owner = engineLevel >= KEY_OWNER_LEVEL ? ownerOf(namespaceOfRequest(bytes, at, end)) : NO_OWNER;
    const digest =
      !isAttempt && engineLevel >= KEY_RETENTION_LEVEL && end - at <= MAX_FINGERPRINTED_BYTES
        ? fingerprintOf(view, at, end)
        : this.#stored(isAttempt ? ANY_ATTEMPT : sha256Of(bytes, at, end), owner);
    const bodyAt = out.position;
    const status = changes.apply(bytes, at, end, out, meta);
    if (isAttempt && status !== Status.ok) return status;
    this.#remember(owner, hash, {
      timeMs: this.#clock.timeMs,
      status,
      digest,
      key: view,
      keyAt,
      keyBytes: at - keyAt,
      body: out.view,
      bodyAt,
      bodyBytes: out.position - bodyAt,
    });
    return status;
  }

  /** Applies the body of a receipt: records the answer that the frame contains, unless its key already has one. */
  receipt(bytes: Uint8Array, view: DataView, start: number, end: number, out: ByteWriter): number {
    const keyAt = start + KEY_LENGTH_BYTES;
    const digestAt = keyEnd(bytes, start, end);
    const bodyAt = digestAt + DIGEST_BYTES;
    if (digestAt < 0 || bodyAt >= end) return malformed(out, 'a receipt has a key, a digest and an answer');
    const digest = bytes.subarray(digestAt, bodyAt);
    const known = this.answerOf(bytes.subarray(keyAt, digestAt), digest);
    if (known !== undefined) return answerWith(out, known);
    out.bytes(bytes, bodyAt, end);
    this.#remember(NO_OWNER, this.answers.hashOf(view, keyAt, digestAt), {
      timeMs: this.#clock.timeMs,
      status: Status.ok,
      digest: this.#stored(digest, NO_OWNER),
      key: view,
      keyAt,
      keyBytes: digestAt - keyAt,
      body: view,
      bodyAt,
      bodyBytes: end - bodyAt,
    });
    return Status.ok;
  }

  /** Returns the digest by which `answerOf` recognises a repeat of the command in `bytes[start, end)`. */
  digestOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
    return this.#changes.isAttempt(bytes, start, end) ? ANY_ATTEMPT : digestsOf(bytes, start, end);
  }

  /** Returns the answer to a repeat of the request with this key and digest; undefined if the key is unknown. */
  answerOf(key: Uint8Array, digest: Uint8Array): RepeatedAnswer | undefined {
    const known = this.answers.get(key);
    return known && repeatOf(known, digest);
  }

  #stored(digest: Uint8Array, owner: number): DataView {
    if (this.#changes.engineLevel >= KEY_RETENTION_LEVEL) return viewOf(digest);
    return viewOf(numbered(withOwner(digest, owner), this.answers.nextId));
  }

  #remember(owner: number, hash: number, answer: NewAnswer): void {
    const { refuses, engineLevel } = this.#changes;
    // A refusal for lost data is not recorded: the data may be restored, and a retry with the key must then
    // run.
    if (refuses) return;
    if (this.#doubts.isWatching) this.#doubts.checkNewKey(this.answers, answer);
    if (engineLevel >= KEY_RETENTION_LEVEL)
      this.answers.add(owner, hash, answer, this.#limits, this.maxDisplacedKeys);
    // Snapshots at these levels store only the tag, which a digest can also have by chance. So the owner is
    // read from the digest, as it would be after a restore.
    else this.answers.add(ownerIn(bytesOf(answer.digest, 0, DIGEST_BYTES)), hash, answer, this.#limits, 0);
  }
}

const KEY_REUSED: RepeatedAnswer = { status: Status.keyReused, body: Uint8Array.of(0xc0) };

function repeatOf({ digest, status, body }: KeyedAnswer, asked: Uint8Array): RepeatedAnswer {
  if (!isSameCommand(digest, asked)) return KEY_REUSED;
  return body === null ? responseDropped(status) : { status, body };
}

/** Sessions keep these bytes, so they must never change, including the code `TOO_LARGE`. */
function responseDropped(status: number): RepeatedAnswer {
  const message =
    status === Status.ok
      ? 'the command with this idempotency key was applied, but its response is no longer stored; ' +
        'do not send it with another key, which would apply it again'
      : `the command with this idempotency key has already ended with status ${status}, but its response is no longer ` +
        'stored; check its effect before you send it with another key';
  return { status: Status.responseDropped, body: encodeValue({ code: 'TOO_LARGE', message }) };
}

function answerWith(out: ByteWriter, { status, body }: RepeatedAnswer): number {
  out.bytes(body);
  return status;
}
