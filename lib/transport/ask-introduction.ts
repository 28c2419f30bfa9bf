import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';

import { parseAddress } from '../../protocol/address.ts';
import { PeerKind } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { nextFrameEnd } from '../../protocol/frame-splitter.ts';
import {
  decodeIntroduction,
  encodeIntroduce,
  type IntroduceRequest,
  type Introduction,
  MAX_INTRODUCTION_BYTES,
} from '../../protocol/peer/introduction.ts';
import { peerFrameKind } from '../../protocol/peer/peer-frame.ts';
import { decodeRefused, type PeerRefusal } from '../../protocol/peer/peer-handshake.ts';
import { dialFault, faultText, foreignAnswer, limitAnswer, noAnswer } from './dial-fault.ts';
import type { PeerTls } from './tls/peer-tls.ts';
import { dial } from './sockets.ts';
import type { PeerNames } from './transport.ts';
import { systemTimer } from './transport-options.ts';

/** Error codes of refusals that may be resolved by another kind of connection, or another certificate. */
const ABOUT_TLS: ReadonlySet<string> = new Set(['BAD_CERTIFICATE', 'TLS_REQUIRED']);

export interface AskOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * Encrypts the connection if the other node supports it, or if that is required. Absent: the connection is not
   * encrypted.
   */
  readonly tls?: PeerTls | undefined;
  /** The request to send to the other node. */
  readonly request?: IntroduceRequest | undefined;
}

/** Like `askIntroduction`. With `names`, `name` is looked up there first; otherwise it is the address. */
export async function askByName(
  names: PeerNames | undefined,
  name: string,
  options: AskOptions,
): Promise<Introduction> {
  // No name server knows such a name (RFC 6761), and one may take long to say so.
  if (names === undefined && parseAddress(name).host.endsWith('.invalid'))
    throw new CordwoodError('UNREACHABLE', 'the address of a member is not known');
  if (names === undefined) return askIntroduction(name, options);
  const address = await names.find(name);
  const answer = await askIntroduction(address, options);
  if (answer.peerAddress === name) return answer;
  throw new CordwoodError(
    'UNREACHABLE',
    `the replica at ${address} has stopped, and a different replica now listens at that address`,
  );
}

/**
 * Asks the node that listens at a peer address to introduce itself.
 *
 * @throws CordwoodError `UNREACHABLE` if there is no answer in time, `PROTOCOL_ERROR` if it is not a cluster peer,
 * `UNAUTHORIZED` if one of the two nodes does not accept the other's certificate, `ABORTED`
 *
 * @example
 * const { clusterId, nodeId } = await askIntroduction('127.0.0.1:12379', { timeoutMs: 2000 });
 */
export async function askIntroduction(address: string, options: AskOptions): Promise<Introduction> {
  const { tls } = options;
  if (tls === undefined) return ask(address, options, null);
  const isExempt = tls.isExempt(parseAddress(address).host);
  try {
    return await ask(address, options, isExempt ? null : tls);
  } catch (error) {
    // The other node may require TLS although both are on one host, or it may not have a certificate yet.
    const isOther =
      CordwoodError.is(error) && (error.code === 'UNAUTHORIZED' || error.code === 'PROTOCOL_ERROR');
    if (!isOther || (tls.isRequired && !isExempt)) throw error;
    return ask(address, options, isExempt ? tls : null).catch(() => {
      throw error;
    });
  }
}

function ask(
  address: string,
  { timeoutMs, signal, request }: AskOptions,
  tls: PeerTls | null,
): Promise<Introduction> {
  return new Promise((resolve, reject) => {
    const { host, port } = parseAddress(address);
    const raw = dial('peer', { host, port });
    let socket: Socket = raw;
    let secured: TLSSocket | null = null;
    let bytes: Buffer = Buffer.alloc(0);
    const finish = (settle: () => void): void => {
      cancelTimer();
      signal?.removeEventListener('abort', onAbort);
      socket.destroy();
      settle();
    };
    const fail = (error: Error): void => {
      finish(() => reject(error));
    };
    const refuse = ({ message }: PeerRefusal): void => {
      fail(new CordwoodError('UNAUTHORIZED', `the node at ${address}: ${message}`));
    };
    const notReached = (error: NodeJS.ErrnoException | null): void => {
      const why = faultText(dialFault({ host, port }, error));
      if (error?.code?.startsWith('ERR_SSL') === true)
        fail(
          new CordwoodError('PROTOCOL_ERROR', `cannot establish a TLS connection with ${why}`, {
            cause: error,
          }),
        );
      else fail(new CordwoodError('UNREACHABLE', `no node answers at the peer address ${why}`));
    };
    const onAbort = (): void => {
      fail(new CordwoodError('ABORTED', 'the call was aborted', { cause: signal?.reason }));
    };
    const cancelTimer = limitAnswer(raw, host, timeoutMs, systemTimer, () => notReached(noAnswer()));
    if (signal?.aborted === true) {
      onAbort();
      return;
    }
    signal?.addEventListener('abort', onAbort);
    const onData = (chunk: Buffer): void => {
      bytes = Buffer.concat([bytes, chunk]);
      try {
        const end = nextFrameEnd(bytes, 0, bytes.length, MAX_INTRODUCTION_BYTES);
        if (end === -1) return;
        if (peerFrameKind(bytes, 0) === PeerKind.refused) {
          const refusal = decodeRefused(bytes, 0, end);
          if (!ABOUT_TLS.has(refusal.code)) throw new CordwoodError('PROTOCOL_ERROR', refusal.message);
          refuse(refusal);
          return;
        }
        const introduction = decodeIntroduction(bytes, 0, end);
        // Until this answer arrived, only the certificate identified the other node. A node that has no id yet
        // sends 0.
        const objection =
          secured === null ? null : tls!.judge(secured, { id: introduction.nodeId || null, host });
        if (objection !== null) refuse(objection);
        else finish(() => resolve(introduction));
      } catch (error) {
        const why = foreignAnswer(bytes) ?? (error as Error).message;
        const message = `${address} is not the peer address of a node: ${why}`;
        fail(new CordwoodError('PROTOCOL_ERROR', message, { cause: error }));
      }
    };
    const follow = (): void => {
      socket.on('error', notReached);
      socket.on('close', () => notReached(null));
      socket.on('data', onData);
    };
    if (tls === null) {
      follow();
      socket.write(encodeIntroduce(request));
      return;
    }
    raw.on('error', notReached);
    raw.once('connect', () => {
      const encrypted = tls.dialled(raw);
      secured = encrypted;
      socket = encrypted;
      follow();
      encrypted.once('secureConnect', () => {
        const objection = tls.judge(encrypted, { id: null, host });
        if (objection !== null) refuse(objection);
        else encrypted.write(encodeIntroduce(request));
      });
    });
  });
}
