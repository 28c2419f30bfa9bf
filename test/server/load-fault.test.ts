// Modules that are loaded after the start may meet a passing error of the disk.
import Module from 'node:module';
import t from '../support/tap.ts';
import { loadWebSockets } from '../../lib/server/http/gateway/live-stream.ts';

t.test(
  'a load that could not read a file of an installed package ends no process, and is repeated',
  async (t) => {
    const original = Reflect.get(Module.prototype, 'require') as (id: string) => unknown;
    Module.prototype.require = function (id: string): unknown {
      if (id === './limiter') throw new Error('EIO');
      return original.call(this, id);
    };
    await t.rejects(loadWebSockets(), { message: 'EIO' });
    Module.prototype.require = original;
    await t.resolves(loadWebSockets());
  },
);
