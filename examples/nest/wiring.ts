import { setDefaultBackendFactory } from 'bullmq';
import { Client, RaftNode } from 'cordwood';
import { createCordwoodBackend } from 'cordwood/bullmq';
import { RateLimitStore } from 'cordwood/express-rate-limit';
import { SessionStore } from 'cordwood/express-session';
import { KeyvCordwood } from 'cordwood/keyv';
import { createAdapter } from 'cordwood/socket.io';
import { Keyv } from 'keyv';

export async function connect() {
  const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir: 'data' });
  node.onFailure(() => process.exit(1));
  await node.ready();
  const client = Client.local(node);
  setDefaultBackendFactory(createCordwoodBackend);
  return {
    connection: client,
    cache: new Keyv(new KeyvCordwood(client)),
    sessions: new SessionStore({ client }),
    hits: new RateLimitStore({ client }),
    sockets: createAdapter(client),
    close: () => node.close(),
  };
}
