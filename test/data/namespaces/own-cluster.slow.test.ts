// The steps of "Move an app to its own cluster" in docs/namespaces.md.
import { copyFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { builtInMachine, Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { DocumentedPorts } from '../../docs/support/documented-ports.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('an app moves with all that it was told, its keys and its fencing tokens', async (t) => {
  const directory = testDir(t);
  const at = (name: string): string => path.join(directory, name);
  const host = new CommandHost();
  t.teardown(() => host.close());
  const cordwood = async (line: string, env = {}): Promise<string> => {
    const { code, stdout, stderr } = await host.run(line.split(' '), env);
    t.equal(code, 0, `${line}: ${stderr}`);
    return stdout.trim();
  };
  const [auth, ownAuth] = [at('auth.json'), at('own.json')];
  writeFileSync(auth, '{}', { mode: 0o600 });
  const tokenOf = (name: string, options: string): Promise<string> =>
    cordwood(`token new ${name} ${options} --auth ${auth}`);
  const token = await tokenOf('shop', '--rights read,write --namespace shop');
  const blogToken = await tokenOf('blog', '--rights read,write');
  await cordwood(`token namespace blog blog --auth ${auth}`);
  const CORDWOOD_TOKEN = await tokenOf('ops', '--rights read,write,backup');
  const serve = async (address: string, dataDir: string, file: string) => {
    const node = await RaftNode.start({ id: 1, cluster: [address], dataDir, machine: builtInMachine() });
    const server = await startServer({ node, listen: { port: 0 }, auth: file });
    const connect = (as: string): Promise<Client> =>
      Client.connect({ addresses: [server.address], token: as, timeoutMs: 60_000 });
    const [shop, blog] = [await connect(token), await connect(blogToken)];
    const close = async (): Promise<void> => {
      await Promise.all([shop.close(), blog.close(), server.close().then(() => node.close())]);
    };
    return { server, shop, blog, close, env: { CORDWOOD_TOKEN, CORDWOOD_ADDR: server.address } };
  };

  const shared = await serve('127.0.0.1:0', at('shared'), auth);
  await shared.blog.stack('orders').push('of the blog');
  const order = await shared.shop.counter('numbers').add(1, { idempotencyKey: 'order-1' });
  const held = await shared.shop.lock('report').acquire();
  await held.release();
  let answered = 0;
  const load = t.rejects(
    async () => {
      for (;;) answered = await shared.shop.stack('orders').push(1);
    },
    { code: 'UNAUTHORIZED', outcome: 'not_applied' },
  );

  copyFileSync(auth, ownAuth);
  await cordwood(`token rights shop read --auth ${auth}`);
  await shared.server.reload();
  await load;
  await cordwood(`backup ${at('shared.backup')}`, shared.env);
  const address = await DocumentedPorts.ofItsOwn().replaceIn('127.0.0.1:12379');
  await cordwood(`restore ${at('shared.backup')} --cluster ${address} --data ${at('own')}`);
  const own = await serve(address, at('own/1'), ownAuth);
  await cordwood('namespace drop blog', own.env);
  await cordwood('namespace drop shop', shared.env);

  t.ok(answered > 0);
  t.equal(await own.shop.stack('orders').size(), answered);
  t.equal(await own.shop.counter('numbers').add(1, { idempotencyKey: 'order-1' }), order);
  const next = await own.shop.lock('report').acquire();
  t.ok(next.token > held.token);
  await next.release();
  t.match(await cordwood('namespace list', own.env), /^\d+\t\d+\tshop$/);
  t.match(await cordwood('namespace list', shared.env), /^\d+\t1\tblog$/);
  t.equal(await cordwood('top orders --namespace blog', shared.env), 'of the blog');
  await Promise.all([own.close(), shared.close()]);
});
