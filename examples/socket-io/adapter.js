// A Socket.IO adapter: rooms, broadcasts and acknowledgements reach the sockets of all replicas.
//   const io = new Server(httpServer, { adapter: createAdapter(client) });
import { createAdapter as createCordwoodAdapter } from 'cordwood/socket.io';

export const createAdapter = (client, onError = console.error) => createCordwoodAdapter(client, { onError });
