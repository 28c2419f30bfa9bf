// A transfer that advances is neither restarted nor cut off. Each one here takes longer than the limit that it tests.
import { randomBytes } from 'node:crypto';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { resolveLimits } from '../../../lib/server/limits.ts';
import { Kind } from '../../../protocol/constants.ts';
import { narrowLink } from '../../support/narrow-link.ts';
import { cordwood } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { ask, raw } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { sayEncrypted } from '../support/tls-server.ts';

// The tests mostly wait for their links.
t.jobs = 4;

const { certificate: cert, key } = nodeCertificate();
const PATIENT = { timeoutMs: 90_000 };
const textOf = (bytes: number): string =>
  `x${randomBytes(0.75 * bytes)
    .toString('base64')
    .slice(1)}`;

// In the second case, even one TLS record takes longer than `stallMs`.
for (const [count, isEncrypted, total] of [
  [1, false, 3_200_000],
  [16, true, 1_120_000],
] as const)
  t.test(`each value crosses once: ${count} clients, TLS ${isEncrypted}`, async (t) => {
    const { port } = await serveOneNode(t, isEncrypted ? { tls: { cert, key } } : {});
    const link = await narrowLink(t, port, total / 3);
    const value = textOf(total / count);
    const options = {
      addresses: [link.address],
      tls: isEncrypted && { ca: authority.certificate },
      ...PATIENT,
    };
    let changes = 0;
    const clients = await Promise.all(Array.from({ length: count }, () => Client.connect(options)));
    link.up.bytes = 0;
    await Promise.all(
      clients.map(async (client, i) => {
        client.on('connect', () => changes++);
        t.strictSame(
          await Promise.all([client.stack(`s${i}`).push('small'), client.stack(`s${i}`).push(value)]),
          [1, 2],
        );
      }),
    );
    // The number of progress notices depends on the speed of the host.
    link.down.bytes = 0;
    await Promise.all(
      clients.map(async (client, i) => {
        t.ok((await client.stack(`s${i}`).pop()) === value);
        await client.close();
      }),
    );
    t.equal(changes, 0, 'no client has changed its connection');
    for (const { bytes } of [link.up, link.down])
      t.ok(bytes > total && bytes < 1.06 * total, `${bytes} bytes`);
  });

t.test('nc, backup and import do not time out while earlier commands use the link', async (t) => {
  const [source, target] = await Promise.all([serveOneNode(t), serveOneNode(t)]);
  const [first, second] = await Promise.all([
    narrowLink(t, source.port, 250_000),
    narrowLink(t, target.port, 250_000),
  ]);
  const directory = testDir(t);
  const [backup, lines] = [path.join(directory, 'backup'), path.join(directory, 'lines')];
  const values = Array.from({ length: 10 }, () => textOf(200_000));
  const succeed = async (args: string[], input = ''): Promise<void> => {
    const { code, stderr } = await cordwood(args, input);
    t.equal(code, 0, `${args[0]} ${stderr}`);
  };
  await succeed(
    ['nc', first.address, '--timeout=5000ms'],
    values.map((value) => `push s ${value}\n`).join(''),
  );
  await succeed(['backup', backup, `--addr=${first.address}`, '--timeout=5000ms']);
  await succeed(['export', lines, `--from=${backup}`]);
  await succeed(['import', lines, `--addr=${second.address}`, '--timeout=5000ms']);
  for (const { bytes } of [first.up, first.down, second.up])
    t.ok(bytes > 1_500_000 && bytes < 2_100_000, `${bytes} bytes`);
  await using client = Client.local(target.node);
  t.ok((await client.stack('s').range(0, -1)).sort().join() === values.sort().join());
});

t.test('a call that times out during its upload says how much was sent', async (t) => {
  const link = await narrowLink(t, (await serveOneNode(t)).port, 100_000);
  await using client = await Client.connect({ addresses: [link.address], ...PATIENT });
  await client.stack('s').push('first');
  await t.rejects(client.stack('s').push(textOf(1_000_000), { timeoutMs: 1000 }), {
    code: 'TIMEOUT',
    outcome: 'unknown',
    message: /during its upload, after [1-9]\d{2,5} of 1000041 bytes were sent; the request may still run/,
  });
});

t.test('a client that has not asked for notices gets none', async (t) => {
  const link = await narrowLink(t, (await serveOneNode(t)).port, 500_000);
  const client = new BinaryClient(link.port);
  client.socket.write(pushFrame(1, 's', textOf(200_000)));
  t.equal((await client.frame(2)).kind, Kind.response);
  client.destroy();
});

t.test('an HTTP body continues beyond its timeout, unless it trickles or stops', async (t) => {
  const limits = { requestTimeoutMs: 1000, headersTimeoutMs: 1000, minBodyBytesPerSecond: 2000 };
  const { port } = await serveOneNode(t, { limits });
  const body = JSON.stringify({ value: textOf(300_000) });
  const statusAt = async (bytesPerSecond: number, maxBytes = Infinity): Promise<number> => {
    const link = await narrowLink(t, port, bytesPerSecond);
    link.up.maxBytes = maxBytes;
    return (await ask(link.port, '/v1/stacks/s/push', { method: 'POST', body })).status;
  };
  t.strictSame(
    await Promise.all([statusAt(100_000), statusAt(500), statusAt(100_000, 50_000)]),
    [200, 408, 408],
  );
  t.equal(resolveLimits().minBodyBytesPerSecond, 8192);
  t.equal(
    resolveLimits({ requestTimeoutMs: 1000 }).minBodyBytesPerSecond,
    undefined,
    'a given timeout is strict',
  );
});

for (const isEncrypted of [false, true])
  t.test(
    `a Redis client that has finished sending gets its whole response, TLS ${isEncrypted}`,
    async (t) => {
      const limits = { closeGraceMs: 50, pauseOutputBytes: 64 << 20 };
      const { node, port } = await serveOneNode(t, { limits, ...(isEncrypted && { tls: { cert, key } }) });
      await using client = Client.local(node, PATIENT);
      await client.stack('s').push('x'.repeat(3_000_000));
      const link = await narrowLink(t, port, 20_000_000);
      const answer = await (isEncrypted ? sayEncrypted : raw)(
        link.port,
        '*3\r\n$6\r\nLINDEX\r\n$1\r\ns\r\n$1\r\n0\r\n'.repeat(4),
        true,
      );
      t.equal(answer.length, 4 * 3_000_012);
    },
  );
