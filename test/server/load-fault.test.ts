// Modules that are loaded after the start may meet a passing error of the disk.
import Module from 'node:module';
import t from '../support/tap.ts';
import { loadWebSockets } from '../../lib/server/http/live-stream.ts';
import { loadPrometheus } from '../../lib/server/http/node-routes.ts';

for (const [load, file] of [
  [loadPrometheus, 'tdigest'],
  [loadWebSockets, './limiter'],
] as [() => Promise<unknown>, string][])
  t.test(`a load that could not read ${file} ends no process, and is repeated`, async (t) => {
    const original = Reflect.get(Module.prototype, 'require') as (id: string) => unknown;
    Module.prototype.require = function (id: string): unknown {
      if (id === file) throw new Error('EIO');
      return original.call(this, id);
    };
    await t.rejects(load(), { message: 'EIO' });
    Module.prototype.require = original;
    await t.resolves(load());
  });
