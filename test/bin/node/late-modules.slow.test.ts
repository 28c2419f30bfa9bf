// The command loads HTTP, RESP and the metrics after its start, when the process may be unable to open a file.
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { distDirectory } from '../../support/built.ts';

const skip = spawnSync('prlimit', ['--version']).status !== 0 && 'needs prlimit';

t.test('what could not be loaded for lack of descriptors is loaded later', { skip }, async (t) => {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const node = new TestNode({
    id: 1,
    clientPort,
    peerPort,
    cluster: `127.0.0.1:${peerPort}`,
    dir: testDir(t),
    args: [],
    // Only the bundled command can retry a failed import.
    program: `${distDirectory()}/bin/cordwood.js`,
  });
  node.start();
  t.teardown(() => node.kill());
  await until('the node', () => node.logTail().includes('node is up'));
  const limit = (files: number): unknown =>
    execFileSync('prlimit', [`--pid=${node.pid}`, `--nofile=${files}:`]);
  const ask = async (request: string, files: number): Promise<string> => {
    const socket = connect(clientPort, '127.0.0.1').on('error', () => undefined);
    await once(socket, 'connect');
    // Connections are accepted in order.
    await (await Client.connect({ addresses: [`127.0.0.1:${clientPort}`] })).close();
    limit(files);
    socket.write(request);
    const answer = await new Promise((resolve) => socket.once('data', resolve).once('close', resolve));
    limit(1024);
    socket.destroy();
    return String(answer);
  };

  const get = (path: string, headers = ''): string =>
    `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${headers}\r\n`;
  const upgrade = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n`;
  for (const request of [get('/ui/'), get('/metrics'), get('/v1/live', upgrade), '*1\r\n$4\r\nPING\r\n']) {
    // This fails, unless the machine is so slow that the node has loaded the modules unasked.
    await ask(request, 3);
    t.match(await ask(request, 1024), /^(HTTP\/1.1 (200|101)|\+PONG)/);
  }
});
