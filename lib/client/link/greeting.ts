import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  decodeErrorBody,
  decodeLoggedIn,
  decodeWelcome,
  encodeLogin,
  frameFlags,
  frameKind,
  type Welcome,
} from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { TokenSource } from '../security/token-source.ts';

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

/** Logs a client in on a new connection, before anything else is sent. */
class Login {
  readonly #address: string;
  readonly #welcome: Welcome;

  private constructor(address: string, welcome: Welcome) {
    this.#address = address;
    this.#welcome = welcome;
  }

  /**
   * Returns the login that a connection needs; null if the connection can be used without one. `isPrivate`: nobody else
   * can read what is written to it.
   *
   * @throws CordwoodError `UNAUTHENTICATED` if a login is required and the client cannot log in
   */
  static of(address: string, welcome: Welcome, token: TokenSource | null, isPrivate: boolean): Login | null {
    if (welcome.auth === undefined) return null;
    if (token !== null && isPrivate) return new Login(address, welcome);
    if (welcome.auth === 'optional') return null;
    throw new CordwoodError(
      'UNAUTHENTICATED',
      token === null
        ? `${address} requires a login: give a token in tokenFile`
        : `${address} requires a login, ${UNSENT}`,
    );
  }

  /** Returns the login frame. */
  async frame(token: TokenSource): Promise<Uint8Array> {
    const out = new ByteWriter(256);
    encodeLogin(out, 0, await token());
    return out.take();
  }

  /**
   * Reads a frame that came after the login was sent. Returns the welcome with the values for this identified client,
   * or null if the frame is not the answer to the login.
   *
   * @throws CordwoodError if the node refuses
   */
  read(bytes: Uint8Array, at: number, end: number): Welcome | null {
    if (frameKind(bytes, at) !== Kind.response) return null;
    if (frameFlags(bytes, at) === Status.ok)
      return { ...this.#welcome, leader: decodeLoggedIn(bytes, at, end).leader };
    const { message } = decodeErrorBody(bytes, at, end);
    throw new CordwoodError('UNAUTHENTICATED', `${this.#address} refuses the login: ${message}`);
  }
}

/** Why a token was not sent, and what to do about it. */
export const UNSENT =
  'and the token was not sent because the connection is not encrypted: use https:// or tls';
