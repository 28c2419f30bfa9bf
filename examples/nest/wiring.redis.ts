// What wiring.ts was before the move.
import KeyvRedis from '@keyv/redis';
import { createAdapter } from '@socket.io/redis-adapter';
import { Keyv } from 'keyv';
import { RedisStore as RateLimitStore } from 'rate-limit-redis';
import { createClient } from 'redis';

export async function connect() {
  const { RedisStore: SessionStore } = await import('connect-redis'); // CommonJS cannot require it
  const url = process.env.REDIS_URL!;
  const client = await createClient({ url }).connect();
  const subscriber = await client.duplicate().connect();
  const cache = new Keyv(new KeyvRedis(url));
  return {
    connection: { url },
    cache,
    sessions: new SessionStore({ client }),
    hits: new RateLimitStore({ prefix: 'hits:', sendCommand: (...words) => client.sendCommand(words) }),
    logins: new RateLimitStore({ sendCommand: (...words) => client.sendCommand(words) }),
    sockets: createAdapter(client, subscriber),
    close: () => Promise.all([client.close(), subscriber.close(), cache.disconnect()]),
  };
}
