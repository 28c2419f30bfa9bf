// @shares-process
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from 'node:zlib';
import * as zlib from 'node:zlib';
import t from '../../support/tap.ts';
import { ask, errorOf } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { openServer } from '../support/open-server.ts';

const { port } = await openServer(t);
const TEXT = 'text/plain';

/** Pushes `body` and looks at what it became; null: it was refused, with this status. */
async function pushed(body: Uint8Array, headers: Readonly<Record<string, string>>): Promise<unknown> {
  const answer = await ask(port, '/v1/stacks/c/push', { body, headers });
  if (answer.status !== 200) return answer.status;
  return (JSON.parse((await ask(port, '/v1/stacks/c/top')).text) as { value: unknown }).value;
}

t.test('a compressed body is stored uncompressed', async (t) => {
  const text = Buffer.from('hello hello, ü');
  const json = Buffer.from('{"value":"hello hello, ü"}');
  const codings: [string, (bytes: Uint8Array) => Uint8Array][] = [
    ['gzip', gzipSync],
    ['x-gzip', gzipSync],
    ['GZIP', gzipSync],
    ['deflate', deflateSync],
    ['deflate', deflateRawSync],
    ['br', brotliCompressSync],
    ['identity', (bytes) => bytes],
    ['deflate, gzip', (bytes) => gzipSync(deflateSync(bytes))],
    ['zstd', zlib.zstdCompressSync],
  ];
  for (const [coding, compress] of codings) {
    const headers = { 'content-encoding': coding };
    t.equal(await pushed(compress(text), { ...headers, 'content-type': TEXT }), text.toString(), coding);
    t.equal(await pushed(compress(json), headers), text.toString(), `${coding}, JSON`);
  }
  const command = { body: gzipSync('z,1,2'), headers: { 'content-encoding': 'gzip' } };
  t.equal((await ask(port, '/sPush', command)).text, '1\n');
  t.equal((await ask(port, '/sPop', { body: 'z' })).text, '1,2\n');
});

t.test('a compressed body is stored whole, or refused', async (t) => {
  const [first, second] = [Buffer.from('birch'), Buffer.from(' and oak')];
  const { zstdCompressSync: zstd } = zlib;
  // pzstd writes such a frame before each frame of data.
  const skippable = Buffer.from('502a4d180400000016000000', 'hex');
  const cases: [name: string, coding: string, parts: Buffer[], stored: string | 400][] = [
    ['two members', 'gzip', [gzipSync(first), gzipSync(second)], 'birch and oak'],
    ['padding', 'gzip', [gzipSync(first), Buffer.alloc(9)], 'birch'],
    ['a member after padding', 'gzip', [gzipSync(first), Buffer.alloc(9), gzipSync(second)], 400],
    ['two streams', 'deflate', [deflateSync(first), deflateSync(second)], 400],
    ['two raw streams', 'deflate', [deflateRawSync(first), deflateRawSync(second)], 400],
    ['two streams', 'br', [brotliCompressSync(first), brotliCompressSync(second)], 400],
    ['two frames', 'zstd', [zstd(first), zstd(second)], 'birch and oak'],
    ['skippable frames', 'zstd', [skippable, zstd(first), skippable, zstd(second)], 'birch and oak'],
    ['cut off', 'zstd', [zstd(first).subarray(0, -2)], 400],
    ['cut off in the second header', 'zstd', [zstd(first), zstd(second).subarray(0, 2)], 400],
    ['followed by text', 'zstd', [zstd(first), second], 400],
  ];
  for (const [name, coding, parts, stored] of cases) {
    const headers = { 'content-encoding': coding, 'content-type': TEXT };
    t.equal(await pushed(Buffer.concat(parts), headers), stored, `${coding}: ${name}`);
  }
});

t.test('an invalid or unknown compression is refused', async (t) => {
  const ungzipped = { body: 'z,1', headers: { 'content-encoding': 'gzip' } };
  t.match(errorOf(await ask(port, '/sPush', ungzipped)), { code: 'MALFORMED', outcome: 'not_applied' });
  const cut = { ...ungzipped, body: gzipSync('z,1').subarray(0, -9) };
  t.equal((await ask(port, '/sPush', cut)).status, 400);
  for (const coding of ['compress', 'aes128gcm', 'gzip, gzip, gzip, gzip']) {
    const answer = await ask(port, '/sPush', { body: 'z,1', headers: { 'content-encoding': coding } });
    t.equal(answer.status, 415, coding);
    t.match(answer.headers['accept-encoding'], /^gzip, deflate, br/);
  }
  t.equal((await ask(port, '/sSize', { body: 'z' })).text, '0\n');
});

t.test('decompression stops at the size limit', async (t) => {
  const zeros = Buffer.alloc(50_000_000);
  // The default quality takes seconds.
  const br = brotliCompressSync(zeros, { params: { [zlib.constants.BROTLI_PARAM_QUALITY]: 2 } });
  for (const [coding, bomb] of Object.entries({ gzip: gzipSync(zeros), br })) {
    const answer = await ask(port, '/sPush', { body: bomb, headers: { 'content-encoding': coding } });
    t.equal(answer.status, 413, coding);
  }
  const large = 'x'.repeat(4_000_000);
  t.equal(await pushed(gzipSync(large), { 'content-type': TEXT, 'content-encoding': 'gzip' }), large);
});

t.test('a long body may become a short text', async (t) => {
  const body = Buffer.from('\x1b$B$"\x1b(Ba'.repeat(7500), 'latin1');
  t.equal(await pushed(body, { 'content-type': `${TEXT}; charset=iso-2022-jp` }), 'あa'.repeat(7500));
});

t.test('text in another encoding is stored as UTF-8', async (t) => {
  const text = 'Łódź €5';
  const wide = Buffer.from(text, 'utf16le');
  const big = Buffer.from(wide).swap16();
  const mark = Buffer.from([0xff, 0xfe]);
  const cases: [Uint8Array, string][] = [
    [wide, `${TEXT}; charset=utf-16le`],
    [big, `${TEXT}; charset="UTF-16BE"`],
    [Buffer.concat([mark, wide]), `${TEXT};charset=utf-16`],
    [Buffer.concat([Buffer.from(mark).swap16(), big]), `${TEXT}; charset=utf-16`],
    [Buffer.concat([mark, wide]), TEXT],
    [Buffer.from('a3f3649f208035', 'hex'), `${TEXT}; charset=windows-1250`],
    [Buffer.from(text), `${TEXT}; charset=utf-8`],
    [Buffer.from(JSON.stringify({ value: text }), 'utf16le'), 'application/json; charset=utf-16le'],
    [Buffer.from(`\ufeff${JSON.stringify({ value: text })}`, 'utf16le'), 'application/json'],
  ];
  for (const [body, type] of cases) t.equal(await pushed(body, { 'content-type': type }), text, type);
  const latin = Buffer.from('caf\xe9 \x80', 'latin1');
  t.equal(await pushed(latin, { 'content-type': `${TEXT}; charset=iso-8859-1` }), 'café €');
  t.equal(await pushed(latin, { 'content-type': `${TEXT}; charset=klingon` }), 415);
  t.equal(await pushed(latin, { 'content-type': `${TEXT}; charset=shift_jis` }), 400);
  const bytes = { $bin: latin.toString('base64') };
  t.strictSame(await pushed(latin, { 'content-type': 'application/octet-stream; charset=latin1' }), bytes);
  t.strictSame(await pushed(latin, { 'content-type': TEXT }), bytes, 'without a name for it, it is bytes');
});

t.test('a form with one field is stored as its value, and data of curl -d as text', async (t) => {
  const field = '--x y\r\nContent-Disposition: form-data; name="x"\r\n\r\njobs,1\r\n';
  const headers = { 'content-type': 'multipart/form-data; boundary="x y"' };
  t.equal((await ask(port, '/sPush', { body: `${field}--x y--\r\n`, headers })).text, '1\n');
  t.equal((await ask(port, '/sPop', { body: 'jobs' })).text, '1\n');
  t.equal(await pushed(Buffer.from(`${field}--x y--\r\n`), headers), 'jobs,1');
  const file = field.replace('\r\n\r\n', '; filename="f"\r\nContent-Type: application/octet-stream\r\n\r\n');
  t.strictSame(await pushed(Buffer.from(`${file}--x y--`), headers), { $bin: 'am9icywx' });
  t.equal(await pushed(Buffer.from(`${field.replace('jobs,1', '')}--x y--`), headers), '');
  for (const body of [`${field}${field}--x y--`, field, 'jobs,1', '--x y--', '--x y\r\n--x y--'])
    for (const path of ['/sPush', '/sCreate', '/v1/stacks/c/push'])
      t.equal((await ask(port, path, { body, headers })).status, 415, `${path} ${body}`);
  const curl = { 'content-type': 'application/x-www-form-urlencoded' };
  t.equal((await ask(port, '/sPush', { body: '50%25,a+b=c&d', headers: curl })).text, '1\n');
  t.equal((await ask(port, '/sTop', { body: '50%25', headers: curl })).text, 'a+b=c&d\n');
});

t.test('the condition of a DELETE counts if its JSON begins with a byte order mark', async (t) => {
  const { port } = await serveOneNode(t);
  const headers = { 'content-type': 'application/json' };
  for (const encoding of ['utf8', 'utf16le'] as const) {
    await ask(port, '/v1/maps/m/k', { method: 'PUT', body: '{"value":1}', headers });
    const body = Buffer.from('\uFEFF {"ifRevision":999}', encoding);
    t.equal((await ask(port, '/v1/maps/m/k', { method: 'DELETE', body, headers })).status, 412, encoding);
  }
});
