import { thrownText } from '../state-machine.ts';

const brand = Symbol.for('cordwood.commandError');
/** Holds the reason that callers get. A subclass may keep something private in a `reason` of its own. */
const publicReason = Symbol.for('cordwood.commandError.reason');

/** Options of `CommandError`. */
export interface CommandErrorOptions extends ErrorOptions {
  /** A short, stable word that programs can test, such as `self-trade`. The caller gets it as `error.reason`. */
  readonly reason?: string | undefined;
}

/**
 * Thrown by the functions of a defined machine to refuse a command or query: the caller gets `BAD_COMMAND` with this
 * message and reason. It must be thrown on every replica or on none. In a machine without collections, throw it **before** the
 * state changes.
 *
 * The `code` stays `BAD_COMMAND`, whatever the reason. A retry with the same idempotency key gets the same reason. HTTP
 * and `cordwood nc --json` return it as `error.reason`. The command line, `nc` and RESP put it before the message:
 * `BAD_COMMAND [duplicate] Order 17 exists.`
 *
 * Replicas compare the reason, and not the message. To add, change or remove the reason of a command's refusal, raise the
 * machine's `version`, and keep the old reason while `meta.version` is the old one.
 *
 * @example
 * throw new CommandError('This order would trade with your own.', { reason: 'self-trade' });
 */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  /** See `CommandErrorOptions.reason`. */
  declare readonly reason?: string;

  constructor(message: string, options?: CommandErrorOptions) {
    super(message, options);
    // Converted and not refused: in a machine without collections, a `TypeError` would stop every node.
    const reason = options?.reason ?? '';
    if (reason !== '') {
      this.reason = thrownText(reason);
      Object.defineProperty(this, publicReason, { value: this.reason });
    }
    Object.defineProperty(this, brand, { value: true });
  }

  /** Recognises errors from any copy of this package. */
  static is(error: unknown): error is CommandError {
    return typeof error === 'object' && error !== null && brand in error;
  }
}

/** Returns the reason that was passed to the constructor of a `CommandError`, from any copy of this package. */
export function reasonOf(error: object): string | undefined {
  return (error as { readonly [publicReason]?: string })[publicReason];
}
