import { thrownText } from '../state-machine.ts';

const brand = Symbol.for('cordwood.commandError');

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
    if (reason !== '') this.reason = thrownText(reason);
    Object.defineProperty(this, brand, { value: true });
  }

  /** Recognises errors from any copy of this package. */
  static is(error: unknown): error is CommandError {
    return typeof error === 'object' && error !== null && brand in error;
  }
}
