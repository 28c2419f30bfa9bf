import { decodeWelcome, frameKind, type Welcome } from '../../../protocol/client/client-codec.ts';
import { Kind } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { TokenSource } from '../security/token-source.ts';
import { Login } from './login.ts';

/** The parts of a connection that its greeting uses. */
export interface GreetingHost {
  readonly address: string;
  /** Whether nobody else can read what is written to the connection. */
  readonly isPrivate: boolean;
  /** Writes one frame that waits for no answer, unless the connection has been closed. */
  writeLast(frame: Uint8Array): void;
  fail(error: CordwoodError): void;
}

/** The first frames of a connection: the node's welcome, and a login if the node requires one. */
export class Greeting {
  /** The client has a token and did not send it, because others could read it. */
  keptToken = false;
  readonly #host: GreetingHost;
  readonly #token: TokenSource | null;
  /** The login whose answer is awaited. */
  #login: Login | null = null;

  constructor(host: GreetingHost, token: TokenSource | null) {
    this.#host = host;
    this.#token = token;
  }

  /**
   * Reads a frame. Returns the node's welcome when it is ready for requests, and null before.
   *
   * @throws CordwoodError if the frame is not expected, or the node refuses the client
   */
  read(bytes: Uint8Array, at: number, end: number): Welcome | null {
    if (this.#login !== null) return this.#login.read(bytes, at, end);
    const { address, isPrivate } = this.#host;
    if (frameKind(bytes, at) !== Kind.welcome)
      throw new CordwoodError('PROTOCOL_ERROR', `${address} sent no welcome`);
    const welcome = decodeWelcome(bytes, at, end);
    this.#login = Login.of(address, welcome, this.#token, isPrivate);
    if (this.#login === null) {
      this.keptToken = this.#token !== null && welcome.auth !== undefined;
      return welcome;
    }
    void this.#logIn(this.#login, this.#token!);
    return null;
  }

  async #logIn(login: Login, token: TokenSource): Promise<void> {
    try {
      this.#host.writeLast(await login.frame(token));
    } catch (error) {
      const known = CordwoodError.is(error);
      this.#host.fail(
        known ? error : new CordwoodError('BAD_OPTION', 'the token function failed', { cause: error }),
      );
    }
  }
}
