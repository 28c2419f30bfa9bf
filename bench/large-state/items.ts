import { type Client, collection, defineMachine, type StateMachine } from '../../lib/index.ts';

const machine = () =>
  defineMachine({
    name: 'items',
    collections: { items: collection<Uint8Array>() },
    commands: {
      put({ items }, { key, value }: { key: string; value: Uint8Array }) {
        items.set(key, value);
      },
      take({ items }, key: string) {
        const value = items.get(key);
        items.delete(key);
        return value;
      },
    },
    queries: { get: ({ items }, key: string) => items.get(key) },
  });

/** A machine of a user, with its state in one collection, and its calls. */
export const items = {
  machine: (): StateMachine => machine(),
  put: (client: Client, key: string, value: Uint8Array): Promise<unknown> =>
    client.for(machine).send('put', { key, value }),
  take: (client: Client, key: string): Promise<unknown> => client.for(machine).send('take', key),
  get: (client: Client, key: string): Promise<unknown> => client.for(machine).ask('get', key),
};
