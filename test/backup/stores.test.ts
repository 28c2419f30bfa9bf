import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import t, { type Test } from '../support/tap.ts';
import { Repository } from '../../lib/backup/repository.ts';
import type { BackupStore } from '../../lib/backup/stores/backup-store.ts';
import { deviceOf, DirectoryStore } from '../../lib/backup/stores/directory-store.ts';
import { looksLikeAddress, openStore } from '../../lib/backup/stores/open-store.ts';
import { s3AddressOf } from '../../lib/backup/stores/s3-address.ts';
import { S3Store } from '../../lib/backup/stores/s3-store.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { testDir } from '../support/test-dir.ts';
import { MemoryStore } from './support/memory-store.ts';
import { checkStore } from './support/store-contract.ts';
import { resolveBackup } from '../../lib/backup/backup-settings.ts';

const { signal } = new AbortController();

await t.test('a directory', async (t) => {
  const directory = `${testDir(t)}/new/backup`;
  const opened = openStore(directory);
  await checkStore(t, opened);
  t.strictSame(readdirSync(`${directory}/h`), ['b.v1'], 'empty folders go');
  const created = await Promise.all(
    [1, 2, 3].map((n) => opened.store.create!('claims/1', Uint8Array.of(n), signal)),
  );
  t.strictSame([...(await opened.store.get('claims/1', signal))!], [created.indexOf(true) + 1]);
  t.equal(created.filter(Boolean).length, 1);
  t.strictSame(readdirSync(`${directory}/unfinished`), []);
});

await t.test(
  "a node's directory that hangs takes no thread of the pool",
  { skip: process.platform === 'win32' },
  async (t) => {
    const dir = testDir(t);
    const opened = resolveBackup(`${dir}/backup`, `${dir}/data`);
    await checkStore(t, opened);
    // Opening a pipe blocks until it has a writer.
    const pipes = Array.from({ length: 8 }, (_, i) => `pipe${i}`);
    execFileSync('mkfifo', pipes, { cwd: opened.directory });
    const reads = Promise.all(pipes.map((name) => opened.store.get(name, signal)));
    t.ok((await stat(dir)).isDirectory());
    for (const name of pipes) writeFileSync(`${dir}/backup/${name}`, name);
    t.strictSame(
      (await reads).map((bytes) => Buffer.from(bytes!).toString()),
      pipes,
    );
  },
);

await t.test('an address that a slip has made a path', async (t) => {
  for (const slip of [
    's3//shop/a',
    '/app/s3/shop',
    ' s3://shop',
    'gs:shop',
    '$BACKUP',
    'undefined',
    'shop.s3.amazonaws.com/a',
  ])
    t.ok(looksLikeAddress(slip), slip);
  for (const directory of ['/mnt/backup', 'D:/backup', '../s3-copy'])
    t.notOk(looksLikeAddress(directory), directory);
});

await t.test('the address of a bucket', async (t) => {
  const cases: [url: string, variables: Record<string, string>, bucketUrl: string][] = [
    ['s3://shop/a//b/', {}, 'https://shop.s3.us-east-1.amazonaws.com'],
    ['s3://shop/a/b', { AWS_DEFAULT_REGION: 'cn-north-1' }, 'https://shop.s3.cn-north-1.amazonaws.com.cn'],
    ['s3://my.shop/a/b?region=eu-west-1', { AWS_REGION: 'x' }, 'https://s3.eu-west-1.amazonaws.com/my.shop'],
    ['s3://shop/a/b', { AWS_ENDPOINT_URL: 'http://127.0.0.1:9000/' }, 'http://127.0.0.1:9000/shop'],
    ['s3://shop/a/b?endpoint=https://store.example&style=host', {}, 'https://shop.store.example'],
  ];
  for (const [url, variables, bucketUrl] of cases)
    t.match(s3AddressOf(url, variables), { bucketUrl, keyPrefix: 'a/b/' });
  for (const url of [
    's3://',
    's3:/shop',
    's3://shop/../x',
    's3://shop?region=a.b/',
    's3://shop?endpoint=host',
  ])
    t.throws(() => s3AddressOf(url, {}), { code: 'BAD_OPTION' }, url);
  t.throws(
    () => openStore('s3://shop', undefined, {}),
    /AWS_ACCESS_KEY_ID/,
    'credentials are looked for nowhere else',
  );
});

async function served(t: Test, listener: RequestListener, stallMs?: number): Promise<BackupStore> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const credentials = { accessKeyId: 'id', secretAccessKey: 'secret', sessionToken: 'token-9f3a' };
  const url = `s3://shop/a&b?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return new S3Store(s3AddressOf(url, {}), () => credentials, stallMs);
}

await t.test('what an S3 server may answer', async (t) => {
  const page = (content: string): string => `<ListBucketResult>${content}</ListBucketResult>`;
  const answers: [status: number, body: string, headers?: Record<string, string>][] = [
    [403, '<Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>token-9f3a</CanonicalRequest></Error>'],
    [301, '', { location: '/elsewhere', 'x-amz-bucket-region': 'eu-west-1' }],
    [404, '<Error><Code>NoSuchBucket</Code></Error>'],
    [200, '<html>Please log in</html>'],
    [200, page('<IsTruncated>true</IsTruncated><NextContinuationToken>a+b</NextContinuationToken>')],
    [200, page('<IsTruncated>true</IsTruncated><Contents><Key>a&amp;b/h/1</Key></Contents>')],
    [200, page('')],
  ];
  const urls: string[] = [];
  const store = await served(t, (request, response) => {
    const [status, body, headers] = answers[urls.push(request.url!) - 1]!;
    request.resume().on('end', () => response.writeHead(status, headers).end(body));
  });
  await t.rejects(store.put('x', new Uint8Array(1), signal), {
    message: /^the store returned 403 SignatureDoesNotMatch: check AWS_SECRET_ACCESS_KEY$/,
  });
  await t.rejects(store.get('x', signal), /301: add \?region=eu-west-1/);
  await t.rejects(store.get('x', signal), /NoSuchBucket/, 'a missing bucket is not a missing object');
  await t.rejects(store.list('h/', '', signal), /not a list/);
  t.strictSame(await store.list('h/', '', signal), { names: ['h/1'], hasMore: true });
  t.match(urls.at(-2), /prefix=a%26b%2Fh%2F&continuation-token=a%2Bb$/);
});

await t.test('connections that died while idle cost no attempt', async (t) => {
  const used = new Set<unknown>();
  let isDown = false;
  const store = await served(t, ({ socket }, response) => {
    if (isDown || used.has(socket)) socket.resetAndDestroy();
    else response.end('whole');
    used.add(socket);
  });
  await Promise.all(Array.from({ length: 8 }, () => store.get('x', signal)));
  t.equal(String(await store.get('x', signal)), 'whole');
  await t.resolves(store.put('x', new Uint8Array(1), signal));
  isDown = true;
  await t.rejects(store.get('x', signal), /ECONNRESET/, 'the reset of a new connection does');
});

await t.test('a download that stalls is given up', async (t) => {
  const store = await served(t, (_, response) => void response.write('half'), 1);
  await t.rejects(store.get('x', signal), /stalled/);
});

await t.test('a server that lists by age, and finds only a name that it has', async (t) => {
  const keys = ['h/3', 'h/4', 'h/1', 'h/5', 'h/2'];
  const store = await served(t, (request, response) => {
    const query = new URL(request.url!, 'http://server').searchParams;
    const from =
      keys.indexOf((query.get('continuation-token') ?? query.get('start-after') ?? '').slice(-3)) + 1;
    const page = keys.slice(from, from + 2);
    const more =
      from + 2 < keys.length
        ? `<IsTruncated>true</IsTruncated><NextContinuationToken>${page[1]}</NextContinuationToken>`
        : '';
    response.end(
      `<ListBucketResult>${more}${page.map((key) => `<Key>a&amp;b/${key}</Key>`).join('')}</ListBucketResult>`,
    );
  });
  t.strictSame(await store.list('h/', '', signal), { names: keys.toSorted(), hasMore: false });
  t.strictSame((await store.list('h/', 'h/3', signal)).names, ['h/4', 'h/5']);
});

await t.test('a store that hangs is given up, and so is a call whose node stops', async (t) => {
  const store = new MemoryStore();
  store.before = () => new Promise(() => undefined);
  const runtime = {
    ...systemRuntime,
    timer: (_: number, callback: () => void) => systemRuntime.timer(0, callback),
  };
  const options = { store, shown: 'it', keys: [] };
  await t.rejects(new Repository({ ...options, runtime }).delete('x'), {
    code: 'BACKUP_UNAVAILABLE',
    message: /no response/,
  });
  const stop = new AbortController();
  const call = new Repository({ ...options, signal: stop.signal }).delete('x');
  stop.abort();
  await t.rejects(call, { code: 'ABORTED' });
});

const MEMORY = '/dev/shm';
const isApart = existsSync(MEMORY) && (await deviceOf(MEMORY)) !== (await deviceOf(process.cwd()));
await t.test(
  'a volume that is unmounted is not an empty one',
  { skip: !isApart && 'needs two file systems' },
  async (t) => {
    const mount = `${testDir(t)}/mount`;
    const volume = mkdtempSync(`${MEMORY}/cordwood-`);
    t.teardown(() => rmSync(volume, { recursive: true, force: true }));
    symlinkSync(volume, mount);
    const restarted = (directory = mount): DirectoryStore =>
      new DirectoryStore(directory, false, `${mount}.note`);
    const store = restarted();
    const put = (name: string): Promise<void> => store.put(`histories/${name}`, new Uint8Array(1));
    for (const name of ['a', 'b']) await put(name);
    rmSync(`${volume}/histories`, { recursive: true });
    await t.resolves(restarted().list('histories/', ''));
    await t.resolves(put('c'), 'one that was emptied is');
    rmSync(mount);
    mkdirSync(mount);
    await t.rejects(put('d'), /may not be mounted/);
    await t.rejects(store.get('histories/c'), /may not be mounted/);
    await t.rejects(store.list('histories/', ''), /may not be mounted/);
    await t.rejects(restarted().list('histories/', ''), /may not be mounted/, 'also after a restart');
    await t.resolves(restarted(`${mount}-new`).list('histories/', ''), 'another directory is a new backup');
    mkdirSync(`${mount}/histories`);
    await t.resolves(restarted().list('histories/', ''), 'and so is one that was prepared');
  },
);
