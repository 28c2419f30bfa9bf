import type { Socket } from 'node:net';
import type { NodeId } from '../../core/types.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import { remoteText } from '../proxies/remote.ts';

const connectChannel = eventChannel('cordwood:server:connect');
const disconnectChannel = eventChannel('cordwood:server:disconnect');

/** Publishes that a client has connected to node `node`, and later that it has left. */
export function publishConnection(node: NodeId, socket: Socket, protocol: 'binary' | 'http'): void {
  const message = { node, remote: remoteText(socket), protocol };
  if (connectChannel.hasSubscribers) connectChannel.publish(message);
  socket.once('close', () => {
    if (disconnectChannel.hasSubscribers) disconnectChannel.publish(message);
  });
}
