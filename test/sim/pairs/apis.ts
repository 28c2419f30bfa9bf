// The three ways to ask for an operation, behind one interface, so that a workload is written once for all of them.
import assert from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import type { Client } from '../../../lib/built-in/client.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { parseAddress } from '../../../protocol/address.ts';
import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import type { VirtualSocket } from './host/virtual-sockets.ts';
import { isNodeFailure, onOneNode } from './node-failure.ts';
import { type Program, unless } from './program.ts';
import { http, type Protocol, type RawRequest, resp } from './protocols.ts';

export const rawApiNames = ['HTTP', 'RESP'] as const;
export type RawApiName = (typeof rawApiNames)[number];
export const apiNames: readonly ApiName[] = ['client', ...rawApiNames];
export type ApiName = 'client' | RawApiName;

/** One request, as it is written in each API. It resolves to undefined if there is nothing to take or to find. */
export interface Request<T> extends RawRequest {
  /** Absent if the workload uses the client library in a way of its own. */
  client?(client: Client, options: { idempotencyKey?: string }): Promise<T | undefined>;
  /** Returns the result in the fields of an HTTP or RESP reply. A RESP reply without fields is passed as `value`. */
  read(fields: Record<string, unknown>): T;
}

export interface Api {
  /** Sends a request once. Fails with a `CordwoodError`. */
  send<T>(request: Request<T>, idempotencyKey?: string): Promise<T | undefined>;
}

/** Longer than a node takes to answer, beyond any wait that the request asks for. */
const PATIENCE_MS = 7000;

export async function openApi(name: ApiName, program: Program): Promise<Api> {
  if (name === 'client') {
    const client = await program.connect();
    return {
      send: (request, key) => request.client!(client, key === undefined ? {} : { idempotencyKey: key }),
    };
  }
  const idle = new Set<RawConnection>();
  program.atExit(() => idle.forEach(({ socket }) => socket.destroy()));
  return {
    async send(request, key) {
      const [kept] = [...idle].filter(({ socket }) => socket.writable);
      const connection = kept ?? new RawConnection(name, pick(program.rng, program.addresses));
      idle.delete(connection);
      try {
        const fields = await connection.send(request, key);
        return fields === undefined ? undefined : request.read(fields);
      } catch (error) {
        if (isNodeFailure(error as CordwoodError)) connection.socket.destroy();
        throw error;
      } finally {
        idle.add(connection);
      }
    },
  };
}

/** Sends a request with a new idempotency key until it is answered, and then again: the answer must be the same. */
export async function sendWithKey<T>(
  program: Program,
  api: Api,
  request: Request<T>,
): Promise<T | undefined> {
  const key = program.unique();
  const first = await program.retry(() => api.send(request, key));
  const again = await program.retry(() => api.send(request, key));
  assert.deepEqual(again, first, `the repeat of ${key} has another answer`);
  return first;
}

/**
 * Sends a request, and hangs up at about the time at which it is committed. `reply` is what the node sent before it
 * could know that; `hasLostNode` tells whether that node's process has ended since.
 */
export async function hangUp<T>(
  name: RawApiName,
  program: Program,
  request: Request<T>,
): Promise<{ reply: T | undefined; hasLostNode: () => boolean }> {
  const connection = new RawConnection(name, pick(program.rng, program.addresses));
  const socket = connection.socket as unknown as VirtualSocket;
  socket.once('connect', () => setTimeout(() => socket.destroy(), program.rng.between(0, 12)));
  const fields = await unless('CONNECTION_LOST', connection.send(request));
  return { reply: fields && request.read(fields), hasLostNode: () => socket.isPeerDead };
}

type Fields = Record<string, unknown> | undefined;

/** A connection to one node, for one request at a time. */
class RawConnection {
  readonly socket: Socket;
  readonly #protocol: Protocol;
  readonly #address: string;

  constructor(name: RawApiName, address: string) {
    this.#protocol = name === 'HTTP' ? http : resp;
    this.#address = address;
    this.socket = connect(parseAddress(address))
      .on('error', () => undefined)
      .resume();
  }

  /**
   * Resolves to the fields of the reply. If the caller destroys the socket, it still resolves if the node sent its reply
   * before it could know that, and fails otherwise.
   */
  send(request: RawRequest, key?: string): Promise<Fields> {
    const { socket } = this;
    const failure = (code: string, message: string, outcome: CordwoodError['outcome']): CordwoodError =>
      new CordwoodError(code as ErrorCode, message, { outcome });
    const replied = new Promise<Fields>((resolve, reject) => {
      let text = '';
      const end = (): void => {
        clearTimeout(timer);
        socket.off('data', onData).off('close', onClose);
      };
      const onData = (chunk: Buffer): void => {
        const reply = this.#protocol.decode((text += chunk.toString('latin1')));
        if (reply === null) return;
        end();
        if (reply.error === undefined) resolve(reply.fields);
        else
          reject(failure(reply.error.code, `${this.#address}: ${reply.error.message}`, reply.error.outcome));
      };
      const lose = (): void => {
        end();
        reject(failure('CONNECTION_LOST', `${this.#address} has not replied`, 'unknown'));
      };
      const onClose = (): void => void setTimeout(lose, 100);
      // After a blocked thread, the reply may wait in the socket, or the request may not have left yet.
      let timer = setTimeout(() => (timer = setTimeout(lose, 1000)), (request.waitMs ?? 0) + PATIENCE_MS);
      (socket as unknown as VirtualSocket).onCrossed = onData;
      socket.on('data', onData).on('close', onClose);
      socket.write(this.#protocol.encode(request, key, this.#address));
    });
    return onOneNode(replied);
  }
}

/** Resolves when a node has answered a request in each protocol. */
export async function touchEveryApi([address]: readonly string[]): Promise<void> {
  for (const name of rawApiNames) {
    const request = { http: ['GET', '/v1/status'], resp: ['ping'], waitMs: 3_600_000 } as const;
    await new RawConnection(name, address!).send(request);
  }
}
