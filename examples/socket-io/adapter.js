// A Socket.IO adapter: rooms, broadcasts and acknowledgements reach the sockets of all replicas.
//   const io = new Server(httpServer, { adapter: await createAdapter(client) });
import { ClusterAdapterWithHeartbeat } from 'socket.io-adapter';

export async function createAdapter(client, onError = console.error) {
  const topic = client.topic('socket.io');
  const adapters = new Map();
  await topic.subscribe(({ message, response, to }) => {
    const adapter = adapters.get((message ?? response).nsp);
    if (message !== undefined) adapter?.onMessage(message);
    else if (to === adapter?.uid) adapter.onResponse(response);
  });

  class CordwoodAdapter extends ClusterAdapterWithHeartbeat {
    doPublish(message) {
      return topic.publish({ message }).catch(onError);
    }

    doPublishResponse(to, response) {
      return topic.publish({ response, to }).catch(onError);
    }
  }

  return function (namespace) {
    const adapter = new CordwoodAdapter(namespace, {});
    adapters.set(namespace.name, adapter);
    return adapter;
  };
}
