// A bucket as teams set it up on AWS, and the service that hands out the keys of a role. Both are mocks on loopback.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import t from '../support/tap.ts';
import { parseKeys } from '../../lib/backup/backup-keys.ts';
import { Repository } from '../../lib/backup/repository.ts';
import { openStore } from '../../lib/backup/stores/open-store.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { run } from '../bin/support/run-command.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { backupsOfV1, checkBackupOfV1 } from './support/backup-v1.ts';
import { KEY } from './support/memory-store.ts';
import { TransientFailure } from '../../lib/backup/stores/backup-store.ts';
import { s3AddressOf } from '../../lib/backup/stores/s3-address.ts';

const objects = new Map<string, Buffer>();
const downloads: string[] = [];
let [throttled, signer] = [0, ''];
/** Returns the status and the code with which the bucket rejects a request. */
let reject: ((headers: IncomingMessage['headers']) => [number, string] | false) | undefined;
let clockAheadMs = 0;

function answer({ headers, method, url }: IncomingMessage, body: Buffer): [number, string | Buffer] {
  const { pathname, searchParams: query } = new URL(url!, 'http://127.0.0.1');
  const error = (code: string, message = code): string =>
    `<Error><Code>${code}</Code><Message>${message}</Message></Error>`;
  if (pathname === '/keys')
    return [
      200,
      JSON.stringify({
        AccessKeyId: 'ROLE',
        SecretAccessKey: 'secret',
        Token: 'token-9f3a',
        Expiration: new Date(Date.now() + 3_600_000),
      }),
    ];
  signer = /Credential=(\w+)/.exec(headers.authorization!)![1]!;
  const rejection = reject?.(headers);
  if (rejection) return [rejection[0], error(rejection[1])];
  if (throttled-- > 0) return [503, error('SlowDown')];
  const key = pathname.slice('/shop/'.length);
  if (query.has('list-type')) {
    const keys = [...objects.keys()].filter(
      (each) => each.startsWith(query.get('prefix')!) && each > (query.get('start-after') ?? ''),
    );
    return [
      200,
      `<ListBucketResult>${keys
        .sort()
        .map((each) => `<Key>${each}</Key>`)
        .join('')}</ListBucketResult>`,
    ];
  }
  if (method === 'GET') downloads.push(key);
  if (method !== 'PUT') return objects.has(key) ? [200, objects.get(key)!] : [404, error('NoSuchKey')];
  if (headers['content-md5'] !== createHash('md5').update(body).digest('base64'))
    return [400, error('InvalidRequest')];
  if (headers['x-amz-server-side-encryption'] !== 'aws:kms')
    return [403, error('AccessDenied', 'explicit deny for token-9f3a')];
  if (headers['if-none-match'] === '*' && objects.has(key)) return [412, error('PreconditionFailed')];
  objects.set(key, body);
  return [200, ''];
}

const server = createServer((request, response) => {
  buffer(request).then(
    (body) => {
      const [status, content] = answer(request, body);
      response.writeHead(status, { date: new Date(Date.now() + clockAheadMs).toUTCString() }).end(content);
    },
    () => undefined,
  );
}).listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => server.close().closeAllConnections());
const dir = testDir(t);
const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
for (const name of Object.keys(process.env))
  if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
Object.assign(process.env, {
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_ENDPOINT_URL: endpoint,
  AWS_CONTAINER_CREDENTIALS_FULL_URI: `${endpoint}/keys`,
  AWS_CONFIG_FILE: `${dir}/config`,
  AWS_SHARED_CREDENTIALS_FILE: `${dir}/credentials`,
});
writeFileSync(`${dir}/credentials`, '[ops]\naws_access_key_id=PROFILE\naws_secret_access_key=secret\n');
const url = 's3://shop?sse=aws:kms';

await t.test('a role ships, and a profile restores with one download', async (t) => {
  {
    await using node = await RaftNode.start({
      autopilot: true,
      voters: 1,
      dataDir: `${dir}/old`,
      backupTo: url,
    });
    await using client = Client.local(node);
    await until('the base', () => node.metrics().backup!.shippedIndex > 0);
    await client.map('orders').put('a', 1);
  }
  t.equal(signer, 'ROLE');
  downloads.length = 0;
  t.match(
    await run(['restore', url, '--voters', '3', '--data', `${dir}/new`], { env: { AWS_PROFILE: 'ops' } }),
    { code: 0 },
  );
  t.equal(signer, 'PROFILE');
  t.ok(downloads.length > 1);
  t.strictSame(downloads, [...new Set(downloads)]);
  t.strictSame(readdirSync(`${dir}/new`).sort(), ['1', '2', '3']);
});

await t.test('the check fails once shipping has stopped', async (t) => {
  t.match(await run(['inspect', url, '--max-age', '1h']), { code: 0 });
  const { stdout } = await until('the failure', () =>
    run(['inspect', url, '--max-age', '1s']).then((result) => result.code === 1 && result),
  );
  t.match(stdout, /^STOPPED/m);
});

await t.test('throttling is outlasted, and a refusal has the words of the store', async (t) => {
  let nowMs = 0;
  // Pauses take no time. The time limit of a list is longer than any of them.
  const timer: typeof systemRuntime.timer = (ms, callback) =>
    ms > 10_000 ? systemRuntime.timer(ms, callback) : ((nowMs += ms), systemRuntime.timer(0, callback));
  const runtime = { ...systemRuntime, now: () => nowMs, timer };
  const told: string[] = [];
  const repository = new Repository({
    ...openStore('s3://shop'),
    keys: [],
    runtime,
    onWait: (text) => told.push(text),
  });
  throttled = 40;
  await t.resolves(repository.names('').next());
  t.match(told.slice(0, 2), [/SlowDown.* in 3 s, and for up to 15 more/, / in 10 s, and for up to 14 more/]);
  t.equal(told.length, 6, 'one line a minute');
  throttled = 100;
  await t.rejects(repository.names('').next(), /SlowDown/);
  throttled = 0;
  await t.rejects(repository.put('x', new Uint8Array(1)), /403 AccessDenied \(explicit deny for …\).*\?sse=/);
});

await t.test('a node that restores itself waits for a store that throttles, and says so', async (t) => {
  const told: string[] = [];
  const quiet = (): void => undefined;
  const warn = (_: unknown, text: string): void => {
    told.push(text);
    throttled = 0;
  };
  throttled = Infinity;
  await using node = await RaftNode.start({
    id: 1,
    cluster: ['127.0.0.1:0'],
    dataDir: `${dir}/diskless`,
    logger: { debug: quiet, info: quiet, warn, error: quiet },
    backupTo: { url, restoreIfEmpty: true },
  });
  await using client = Client.local(node);
  t.equal(await client.map('orders').get('a'), 1);
  t.match(told[0], /SlowDown.*Retrying in/);
});

await t.test('what version 0.3.0 has written to a bucket can be read', async (t) => {
  // Its `S3Store` put each object, unchanged, under the bucket's path and the object's name.
  for (const [kind, stored] of backupsOfV1()) {
    for (const [name, bytes] of stored) objects.set(`v1/${kind}/${name}`, bytes);
    const keys = kind === 'plain' ? [] : parseKeys(KEY, 'the key');
    await checkBackupOfV1(t, new Repository({ ...openStore(`s3://shop/v1/${kind}`), keys }));
  }
});

const openBucket = (): Repository => new Repository({ ...openStore('s3://shop'), keys: [] });

await t.test('the codes that the SDK retries are transient with any status', async (t) => {
  const { store } = openStore('s3://shop');
  for (const code of ['RequestTimeout', 'ThrottlingException', 'InvalidRequest']) {
    reject = () => [400, code];
    const error = await store.get('x', new AbortController().signal).catch((cause: unknown) => cause);
    t.equal(error instanceof TransientFailure, code !== 'InvalidRequest', code);
  }
});

await t.test('signatures follow the clock of the bucket', async (t) => {
  clockAheadMs = 800 * 86_400_000;
  reject = (headers) =>
    Number(headers['x-amz-date']!.slice(0, 4)) <= new Date().getUTCFullYear() && [
      403,
      'RequestTimeTooSkewed',
    ];
  t.equal(await openBucket().find('x'), null);
  clockAheadMs = 0;
});

await t.test('a profile supplies the region, and its rotated keys', async (t) => {
  process.env['AWS_PROFILE'] = 'ops';
  writeFileSync(
    `${dir}/config`,
    '[default]\nregion=other\n[profile ops]\nregion = eu-west-1 # Ireland\ns3 =\n  region = nested\n',
  );
  t.equal(s3AddressOf(url, { ...process.env, AWS_REGION: 'explicit' }).region, 'explicit');
  const bucket = openBucket();
  // A bucket in the default region worked before profiles were read.
  for (const region of ['eu-west-1', 'us-east-1']) {
    reject = ({ authorization }) => !authorization!.includes(region) && [400, 'AuthorizationHeaderMalformed'];
    t.equal(await bucket.find('x'), null, region);
  }
  writeFileSync(`${dir}/credentials`, '[ops]\naws_access_key_id=ROTATED\naws_secret_access_key=secret\n');
  reject = () => signer !== 'ROTATED' && [400, 'ExpiredToken'];
  t.equal(await bucket.find('x'), null);
});
