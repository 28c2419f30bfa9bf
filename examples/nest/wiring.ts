import { setDefaultBackendFactory } from 'bullmq';
import { Client, RaftNode } from 'cordwood';
import { createCordwoodBackend } from 'cordwood/bullmq';
import { RateLimitStore } from 'cordwood/express-rate-limit';
import { SessionStore } from 'cordwood/express-session';
import { KeyvCordwood } from 'cordwood/keyv';
import { createAdapter } from 'cordwood/socket.io';
import { Keyv } from 'keyv';

export async function connect() {
  const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir: process.env.DATA_DIR ?? 'data' });
  node.onFailure(() => process.exit(1));
  await node.ready();
  const client = Client.local(node);
  setDefaultBackendFactory(createCordwoodBackend);
  return {
    connection: client,
    cache: new Keyv(new KeyvCordwood(client, { maxStalenessMs: 1000, maxBytes: 100_000_000 })),
    sessions: new SessionStore({ client }), // linearizable, so that a logout takes effect everywhere
    hits: new RateLimitStore({ client, prefix: 'hits:', syncMs: 100 }),
    logins: new RateLimitStore({ client }), // exact, because every password guess counts
    sockets: createAdapter(client, { durable: false }),
    close: () => node.close(),
  };
}
