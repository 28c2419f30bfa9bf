import { subscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';

/** The links of one node that `cordwood local partition` has cut. */
export interface FirewallRules {
  /** The peer ports of the nodes that this node must not reach. */
  readonly blockedPorts: readonly number[];
  /**
   * This node's own peer port, if the connections that it has accepted there must be closed as well. A paused node
   * cannot close the connections that it dialled, and would send on them as soon as it is resumed.
   */
  readonly resetPort?: number;
}

/**
 * Simulates a network partition for a node of `cordwood local up`. A node sends only on connections that it has dialled,
 * so a link is cut when the nodes at both ends close those connections.
 *
 * The firewall observes the process's sockets from outside the library. The transport therefore has no fault injection
 * switch, and traffic does not pass through a proxy that would distort benchmarks.
 */
export class PeerFirewall {
  /** The open sockets of this process. No connected socket in `#dialled` leads to a blocked port. */
  readonly #dialled = new Set<Socket>();
  readonly #accepted = new Set<Socket>();
  #blockedPorts: readonly number[];

  constructor({ blockedPorts }: FirewallRules) {
    this.#blockedPorts = blockedPorts;
    subscribe('net.server.socket', (message) => track(message, this.#accepted));
    subscribe('net.client.socket', (message) => {
      const socket = track(message, this.#dialled);
      // This listener must run before the one that writes the buffered handshake.
      socket.prependOnceListener('connect', () => this.#closeIfBlocked(socket));
    });
  }

  apply({ blockedPorts, resetPort }: FirewallRules): void {
    this.#blockedPorts = blockedPorts;
    for (const socket of this.#dialled) this.#closeIfBlocked(socket);
    if (resetPort === undefined) return;
    for (const socket of this.#accepted) if (socket.localPort === resetPort) socket.destroy();
  }

  #closeIfBlocked(socket: Socket): void {
    if (!this.#blockedPorts.includes(socket.remotePort ?? 0)) return;
    // In a real partition, the peer does not answer.
    socket.destroy(Object.assign(new Error('blocked by cordwood local partition'), { code: 'ETIMEDOUT' }));
  }
}

/** Keeps the socket of a diagnostics message in `open` until it closes. */
function track(message: unknown, open: Set<Socket>): Socket {
  const { socket } = message as { socket: Socket };
  open.add(socket);
  return socket.once('close', () => open.delete(socket));
}
