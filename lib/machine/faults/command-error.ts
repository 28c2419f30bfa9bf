const brand = Symbol.for('cordwood.commandError');

/**
 * Thrown by the functions of a defined machine to refuse a command or query: the caller gets `BAD_COMMAND` with this
 * message. It must be thrown on every replica or on none. In a machine without collections, throw it **before** the
 * state changes.
 */
export class CommandError extends Error {
  override readonly name = 'CommandError';

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    Object.defineProperty(this, brand, { value: true });
  }

  /** Recognises errors from any copy of this package. */
  static is(error: unknown): error is CommandError {
    return typeof error === 'object' && error !== null && brand in error;
  }
}
