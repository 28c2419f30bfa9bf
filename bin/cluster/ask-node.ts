import {
  type ClientRequest,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  request as sendHttp,
} from 'node:http';
import type { Socket } from 'node:net';
import { tokenWithheld } from '../../lib/client/link/node-connection.ts';
import { clientSettings, type ClientSettings } from '../../lib/client/options.ts';
import { tlsError } from '../../lib/client/security/client-tls.ts';
import { dial } from '../../lib/transport/sockets.ts';
import { type Address, isLoopback, parseAddress } from '../../protocol/address.ts';
import { CordwoodError, type ErrorCode, knownCode } from '../../protocol/errors.ts';
import { withOwnOptions } from '../../lib/command-line/exit-codes.ts';
import type { ConnectOptions } from '../../lib/command-line/connect-options.ts';

/** A request that has been sent, and its future response. */
export interface AskedNode {
  readonly request: ClientRequest;
  readonly response: Promise<IncomingMessage>;
}

/** Asks single nodes over HTTP, with the same encryption and token as a client. */
export class HttpAsker {
  readonly #settings: ClientSettings;

  constructor(options: ConnectOptions) {
    this.#settings = clientSettings(options);
  }

  /**
   * Sends a GET request or, with a `body`, a POST request with JSON.
   *
   * @throws the error that prevented the connection
   */
  async send(
    address: string,
    path: string,
    timeoutMs: number,
    { headers: given, body }: { readonly headers?: OutgoingHttpHeaders; readonly body?: object | undefined },
  ): Promise<AskedNode> {
    const { host, port } = parseAddress(address);
    const { tls, token, trustedNetwork } = this.#settings;
    const socket = tls === null ? dial('client', { host, port }) : await tls.dial({ host, port });
    // The request must get its socket while that is still connecting. Node refuses a connected socket with unread bytes,
    // such as the session tickets that follow a TLS handshake. Nothing is sent before `end`.
    const method = body === undefined ? 'GET' : 'POST';
    const request = sendHttp({ method, host, port, path, headers: given, createConnection: () => socket });
    const { promise: response, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    request.on('error', reject);
    // If the connection fails, the caller gets that error instead of this promise.
    response.catch(() => undefined);
    let isWithheld = false;
    try {
      await this.#untilWritable(socket, { host, port }, timeoutMs);
      // Otherwise others on the network could read the token.
      const isPrivate = tls !== null || trustedNetwork === true || isLoopback(socket.remoteAddress ?? '');
      if (token !== null && isPrivate) request.setHeader('authorization', `Bearer ${await token()}`);
      else isWithheld = token !== null;
    } catch (error) {
      // The open connection would keep the command from ending.
      socket.destroy();
      throw error;
    }
    if (body !== undefined) request.setHeader('content-type', 'application/json');
    request.once('response', (answer) => {
      if (answer.statusCode === 401 && isWithheld) {
        reject(tokenWithheld(address));
        request.destroy();
      } else resolve(answer);
    });
    request.end(body === undefined ? undefined : JSON.stringify(body));
    return { request, response };
  }

  /** Resolves when the socket can be written to: nothing may be sent to a node whose certificate is refused. */
  async #untilWritable(socket: Socket, address: Address, timeoutMs: number): Promise<void> {
    const { tls } = this.#settings;
    const timer = setTimeout(() => socket.destroy(new Error(SILENCE)), timeoutMs);
    try {
      await new Promise<void>((resolve, reject) => {
        socket.on('error', (error: Error) => {
          reject(tls === null ? error : tlsError(address, error));
        });
        socket.once(tls === null ? 'connect' : 'secureConnect', () => {
          if (!socket.destroyed) resolve();
        });
      });
    } finally {
      clearTimeout(timer);
    }
  }
}

/** Larger than any answer to a query about a node. */
const MAX_ANSWER_BYTES = 1 << 20;
export const SILENCE = 'does not answer';
export const NO_NODE = 'is not a Cordwood node: use the client port of a node';

/** A node's answer; null if there was no usable answer, and `problem` contains the reason. */
export interface NodeAnswer<T> {
  readonly answer: T | null;
  readonly problem: string;
  /** Set if the node is there, and gives this client no answer: it needs a login, for example. */
  readonly refusal?: ErrorCode | undefined;
  /** The status of an error response that is not a refusal. */
  readonly httpStatus?: number | undefined;
  /** Set if the node accepted the connection but did not respond in time. */
  readonly isTimeout?: boolean;
  /** Set if only other nodes have answered than the one that was meant. */
  readonly isMisled?: true;
}

/**
 * Sends a request over HTTP, so that the answer comes from the node at `address` and no other: a client would move on
 * to another node if it found no leader. With a `body`, it is a POST request.
 */
export async function askNode<T>(
  asker: HttpAsker,
  address: string,
  path: string,
  timeoutMs: number,
  body?: object,
): Promise<NodeAnswer<T>> {
  const fail = (problem: string, refusal?: ErrorCode): NodeAnswer<T> => ({ answer: null, problem, refusal });
  let timer: NodeJS.Timeout | undefined;
  const late = new AbortController();
  try {
    const { request, response } = await asker.send(address, path, timeoutMs, { body });
    // Limits the time for the whole answer: a server that is not a node might send a little now and then forever.
    timer = setTimeout(() => {
      late.abort();
      request.destroy();
    }, timeoutMs);
    const answer = await response;
    const text = await readText(answer);
    if (text === null) return fail(NO_NODE);
    if (answer.statusCode !== 200) {
      // A peer port answers with the address of the client port.
      if (answer.statusCode === 421) return fail(text.replace(/^cordwood: /, '').trim());
      const refusal = errorIn(text);
      if (refusal?.code.startsWith('UNAUTH') === true)
        return fail(withOwnOptions(refusal.message, refusal.code), refusal.code);
      return { ...fail(`answers with HTTP ${answer.statusCode ?? 0}`), httpStatus: answer.statusCode };
    }
    return { answer: JSON.parse(text) as T, problem: '' };
  } catch (error) {
    if (late.signal.aborted) return { ...fail(SILENCE), isTimeout: true };
    if (error instanceof SyntaxError) return fail(NO_NODE);
    // Problems that the user can solve are shown in full.
    if (CordwoodError.is(error)) return fail(withOwnOptions(error.message), error.code);
    const { code, message } = error as NodeJS.ErrnoException;
    return fail(code ?? message);
  } finally {
    clearTimeout(timer);
  }
}

/** Resolves to the body of a response; null if it is too large to come from a node. */
export async function readText(response: IncomingMessage): Promise<string | null> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > MAX_ANSWER_BYTES) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** Returns the error in the body of a response; null if it has none. A code of a later version is `PROTOCOL_ERROR`. */
export function errorIn(text: string): { readonly code: ErrorCode; readonly message: string } | null {
  try {
    const { code, message } = (JSON.parse(text) as { error: { code?: string; message?: string } }).error;
    if (message === undefined) return null;
    return { code: knownCode(code) ?? 'PROTOCOL_ERROR', message };
  } catch {
    return null;
  }
}
