import type { Socket } from 'node:net';
import { PREAMBLE_BYTES } from '../../../protocol/constants.ts';
import { readFirst } from '../../transport/read-buffer.ts';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import { readProxyHeader } from '../proxies/proxy-header.ts';
import { nameRemote } from '../proxies/remote.ts';
import { inputDeadline } from '../connections/read-turns.ts';
import { sniff, SNIFF_BYTES, type Protocol } from './sniff.ts';

/** More than the first request of most clients. */
const MAX_BYTES = 4 << 10;

/** Reads the first bytes of connections, until they show which protocol the client speaks. */
export class FirstBytes {
  /** Connections whose protocol is not known yet. */
  readonly #silent = new Set<Socket>();

  /**
   * Calls `onProtocol` with the protocol and everything that was read; the socket is paused then. It is not called for a
   * connection that closes without having sent anything.
   *
   * The binary protocol is reported with its whole preamble, unless the rest of that does not arrive.
   *
   * @param timeoutMs after this time an unknown protocol counts as `more`
   * @param onClient set for connections from proxies: called when a PROXY header has named the client
   */
  read(
    socket: Socket,
    timeoutMs: number,
    onProtocol: (protocol: Protocol, head: Buffer | null) => void,
    onClient?: () => void,
  ): void {
    let head: Buffer | null = null;
    let mayBeProxied = onClient !== undefined;
    let decided = false;
    /** What the protocol counts as if nothing more arrives. */
    let undecided: Protocol = 'more';
    const decide = (protocol: Protocol): void => {
      if (decided) return;
      decided = true;
      stopWaiting();
      this.#silent.delete(socket);
      stopReading?.();
      socket.off('data', onData);
      socket.off('end', onEnd);
      socket.off('close', onClose);
      socket.pause();
      onProtocol(protocol, head);
    };
    const onData = (chunk: Buffer): void => {
      head = head === null ? chunk : Buffer.concat([head, chunk]);
      if (mayBeProxied) {
        const header = readProxyHeader(head);
        if (header === 'more') return;
        if (header === 'bad') {
          decide('bad-proxy');
          return;
        }
        mayBeProxied = false;
        if (header !== 'none') {
          if (header.client !== null) {
            nameRemote(socket, header.client);
            onClient?.();
            if (socket.destroyed) return;
          }
          head = header.length === head.length ? null : head.subarray(header.length);
          if (head === null) return;
        }
      }
      const protocol = sniff(head.subarray(0, SNIFF_BYTES));
      if (protocol === 'binary' && head.length < PREAMBLE_BYTES) undecided = protocol;
      else if (protocol !== 'more') decide(protocol);
    };
    // Port scanners and health checks connect and send nothing. They are not logged.
    const onEnd = (): void => {
      if (head === null) socket.destroy();
      else decide(undecided === 'more' ? 'other' : undecided);
    };
    const onClose = (): void => {
      decided = true;
      stopWaiting();
      this.#silent.delete(socket);
    };
    const stopWaiting = inputDeadline(timeoutMs, () => decide(undecided));
    const stopReading = isEncrypted(socket) ? null : readFirst(socket, MAX_BYTES, onData);
    if (stopReading === null) socket.on('data', onData);
    else socket.resume();
    socket.on('end', onEnd);
    socket.on('close', onClose);
    this.#silent.add(socket);
  }

  /** Closes the connections whose protocol is not known yet. */
  destroySilent(): void {
    for (const socket of this.#silent) socket.destroy();
  }
}
