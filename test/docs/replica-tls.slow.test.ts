// Follows "TLS for replicas" in docs/security.md, with all three hosts on this one.
import t from '../support/tap.ts';
import { freePorts } from '../support/free-ports.ts';
import { section } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';

const codeOf = (title: string): string => section('docs/security.md', title).blocks[0]!.code;

t.test('a replica keeps its certificate when it gets a new ID', async (t) => {
  const place = await Workplace.open(t);
  const commands = `set -e
    ${codeOf('1. Make certificates and tokens').replace('db1.example', 'localhost')}
    ${codeOf('Client certificates')}`;
  const issued = await place.shell(commands);
  t.equal(issued.code, 0, issued.stderr);

  const ports = await freePorts(6);
  const replica = codeOf('Embedded nodes')
    .replace('id: 1', 'autopilot: true')
    .replaceAll(/db(\d)\.example:12379/g, (_, n: string) => `localhost:${ports[Number(n) - 1]!}`)
    .replace("'db1.example:12380'", '`localhost:${port}`')
    .replace("host: '::', port: 12380", "host: 'localhost', port")
    .replace("'app-data'", 'dataDir')
    .replace('/etc/cordwood/auth.json', 'auth.json')
    .replace('/etc/cordwood', 'certs/host-localhost')
    .replace('tls: { certs }', 'tls: { certs, loopback: true }')
    .replace('tls: { certs }', "tls: { certs, clients: 'require-all' }");
  const imports = /^import .*$/gm;
  const { code, stdout, stderr } = await place.module(`
    import { Client } from 'cordwood';
    ${replica.match(imports)!.join('\n')}
    async function start(port, dataDir) {
      ${replica.replaceAll(imports, '')}
      await node.ready();
      return { id: node.id, close: () => server.close().then(() => node.close()) };
    }
    async function count(port) {
      const tls = { certs: 'certs/client-app' };
      const client = await Client.connect({ addresses: ['localhost:' + port], tls, timeoutMs: 60_000 });
      return client.counter('visits').add().finally(() => client.close());
    }
    const ports = [${ports.slice(3).join()}];
    const replicas = await Promise.all(ports.map((port) => start(port, 'data-' + port)));
    console.log(...replicas.map(({ id }) => id).sort(), await count(ports[2]));
    await replicas[2].close();
    replicas[2] = await start(ports[2], 'new-disk');
    console.log(replicas[2].id, await count(ports[2]));
    process.exit();`);
  t.equal(code, 0, stderr);
  t.equal(stdout, '1 2 3 1\n4 2\n');
});
