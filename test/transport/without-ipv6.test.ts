import { type AddressInfo, type ListenOptions, Server } from 'node:net';
import t from '../support/tap.ts';
import { listen } from '../../lib/transport/sockets.ts';

t.test('where the kernel has no IPv6, :: means all IPv4 addresses', async (t) => {
  const original = Object.getOwnPropertyDescriptor(Server.prototype, 'listen')!;
  t.teardown(() => void Object.defineProperty(Server.prototype, 'listen', original));
  Object.defineProperty(Server.prototype, 'listen', {
    value(this: Server, options: ListenOptions): unknown {
      if (!options.host!.includes(':'))
        return Reflect.apply(original.value as Server['listen'], this, [options]);
      const error = Object.assign(new Error('address family not supported'), { code: 'EAFNOSUPPORT' });
      return setImmediate(() => this.emit('error', error));
    },
  });
  await using server = await listen('client', { host: '::', port: 0 });
  t.equal((server.address() as AddressInfo).address, '0.0.0.0');
  await t.rejects(
    listen('client', { host: '::1', port: 0 }),
    { code: 'BAD_OPTION' },
    'no other address is widened',
  );
});
