import { createHash, getFips } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { performance } from 'node:perf_hooks';
import { AwsV4Signer } from 'aws4fetch';
import { messageOf } from '../../../protocol/errors.ts';
import { inSlices, sha256InSlices } from '../slices.ts';
import { type BackupPage, type BackupStore, TransientFailure } from './backup-store.ts';
import type { S3Address } from './s3-address.ts';
import { isTransient, rejectsCredentials, rejectsRegion, rejectsTime } from './s3-errors.ts';

/** The keys with which requests to S3 are signed. AWS's credential providers return this form. */
export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

/** `forceRefresh` asks it to bypass its cache, as it does with AWS's providers. */
export type CredentialSource = (options?: {
  readonly forceRefresh: boolean;
}) => S3Credentials | Promise<S3Credentials>;

interface S3Request {
  readonly method: 'GET' | 'PUT' | 'DELETE';
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

interface S3Answer {
  readonly status: number;
  readonly body: Buffer;
  /** The region of the bucket, if the server names it. */
  readonly region: string | null;
  /** The time on the server; NaN if the response does not have it. */
  readonly dateMs: number;
}

const NOTHING = new Uint8Array(0);
/** The time limit of a download allows for a slow connection, and is far too long to detect a dead one. */
const STALL_MS = 15_000;
/** Concurrent requests are rejected together, and one reload of the credentials serves them all. */
const RELOAD_INTERVAL_MS = 1000;
const ADVICE: Readonly<Record<string, string>> = {
  AccessDenied:
    'the credentials need permission to list, get, put and delete objects at this location. ' +
    'If the bucket requires encryption, add ?sse=AES256 or ?sse=aws:kms to the backup URL',
  InvalidAccessKeyId: 'check AWS_ACCESS_KEY_ID',
  SignatureDoesNotMatch: 'check AWS_SECRET_ACCESS_KEY',
  ExpiredToken: 'renew AWS_SESSION_TOKEN',
  NoSuchBucket: 'create the bucket',
  RequestTimeTooSkewed: "correct this host's clock",
};

/**
 * Keeps objects in a bucket of S3, or of a server like it. It uses only what all of them have: whole bodies with a length
 * and a signed hash, no multipart uploads, and no checksum but Content-MD5.
 */
export class S3Store implements BackupStore {
  #address: S3Address;
  readonly #credentials: CredentialSource;
  readonly #stallMs: number;
  /** Signing keys, by day and secret. */
  readonly #derived = new Map<string, ArrayBuffer>();
  /**
   * Whether the server lists in name order and supports `start-after`; null until known. If not, each list is
   * read whole.
   */
  #isOrdered: boolean | null = null;
  /** Once the server has answered, a failed connection is an outage, and not a wrong address. */
  #hasAnswered = false;
  /** True from a rejection of the credentials until they are reloaded. */
  #areCredentialsRejected = false;
  #reloadedMs = -Infinity;
  /** How far the server's clock is ahead; 0 until it has rejected the time of a signature. */
  #clockOffsetMs = 0;

  constructor(address: S3Address, credentials: CredentialSource, stallMs: number = STALL_MS) {
    this.#address = address;
    this.#credentials = credentials;
    this.#stallMs = stallMs;
  }

  async put(name: string, body: Uint8Array, signal: AbortSignal): Promise<void> {
    this.#check(await this.#send({ method: 'PUT', url: this.#urlOf(name), body }, signal));
  }

  async create(name: string, body: Uint8Array, signal: AbortSignal): Promise<boolean> {
    const headers = { 'if-none-match': '*' };
    const answer = await this.#send({ method: 'PUT', url: this.#urlOf(name), headers, body }, signal);
    if (answer.status === 412) return false;
    this.#check(answer);
    return true;
  }

  async get(name: string, signal: AbortSignal): Promise<Uint8Array | null> {
    const answer = await this.#send({ method: 'GET', url: this.#urlOf(name) }, signal);
    return isAbsent(answer) ? null : this.#check(answer);
  }

  async delete(name: string, signal: AbortSignal): Promise<void> {
    const answer = await this.#send({ method: 'DELETE', url: this.#urlOf(name) }, signal);
    if (!isAbsent(answer)) this.#check(answer);
  }

  async list(prefix: string, after: string, signal: AbortSignal): Promise<BackupPage> {
    if (this.#isOrdered !== false) {
      const page = await this.#firstPage(prefix, after, signal);
      if (page.names.some((name, i) => name <= (page.names[i - 1] ?? after))) this.#isOrdered = false;
      // A whole page can be in order by chance. But a server that sorts returns nothing after the last
      // possible name.
      else if (page.hasMore)
        this.#isOrdered ??= (await this.#firstPage(prefix, `${prefix}~~`, signal)).names.length === 0;
      if (this.#isOrdered !== false) return page;
    }
    const names: string[] = [];
    for await (const page of this.#pages(prefix, '', signal))
      names.push(...page.names.filter((name) => name > after));
    return { names: [...new Set(names)].sort(), hasMore: false };
  }

  /** Pages may be empty although more follows, as where a versioned bucket has many deleted objects. */
  async #firstPage(prefix: string, after: string, signal: AbortSignal): Promise<BackupPage> {
    for await (const page of this.#pages(prefix, after, signal)) if (page.names.length > 0) return page;
    return { names: [], hasMore: false };
  }

  async *#pages(prefix: string, after: string, signal: AbortSignal): AsyncGenerator<BackupPage> {
    const { bucketUrl, keyPrefix } = this.#address;
    const first = `${bucketUrl}/?list-type=2&prefix=${escaped(keyPrefix + prefix)}`;
    for (let url = after === '' ? first : `${first}&start-after=${escaped(keyPrefix + after)}`; ;) {
      const text = this.#check(await this.#send({ method: 'GET', url }, signal)).toString();
      // A proxy's error page must not be mistaken for an empty bucket.
      if (!/<\/ListBucketResult>|<ListBucketResult[^>]*\/>/.test(text))
        throw new Error('the response is not a list of objects: check the endpoint');
      const keys = elements(text, 'Key').filter((key) => key.startsWith(keyPrefix + prefix));
      const hasMore = elements(text, 'IsTruncated')[0] === 'true';
      yield { names: keys.map((key) => key.slice(keyPrefix.length)), hasMore };
      if (!hasMore) return;
      const [token] = elements(text, 'NextContinuationToken');
      if (token === undefined)
        throw new Error('the object listing is truncated and has no continuation token');
      url = `${first}&continuation-token=${escaped(token)}`;
    }
  }

  #urlOf(name: string): string {
    const { bucketUrl, keyPrefix } = this.#address;
    return `${bucketUrl}/${(keyPrefix + name).split('/').map(escaped).join('/')}`;
  }

  async #send(request: S3Request, signal: AbortSignal): Promise<S3Answer> {
    const { url } = request;
    const ofUpload = request.body && { ...this.#address.uploadHeaders, ...(await checksumOf(request.body)) };
    const headers = Object.fromEntries(
      await this.#sign({ ...request, headers: { ...request.headers, ...ofUpload } }),
    );
    try {
      const answer = await exchange({ ...request, headers }, this.#stallMs, signal);
      this.#hasAnswered = true;
      if (answer.status >= 300) this.#prepareRetry(answer);
      const token = headers['x-amz-security-token'];
      if (answer.status < 300 || token === undefined) return answer;
      return { ...answer, body: Buffer.from(answer.body.toString().replaceAll(token, '…')) };
    } catch (error) {
      const reason = (error as NodeJS.ErrnoException).code ?? messageOf(error);
      throw new (this.#hasAnswered ? TransientFailure : Error)(`${new URL(url).host} ${faultOf(reason)}`, {
        cause: error,
      });
    }
  }

  /** Corrects the cause of a rejection where that is possible. The repository retries the request. */
  #prepareRetry({ body, dateMs, region, status }: S3Answer): void {
    const code = codeOf(body);
    const { fallback } = this.#address;
    if (fallback !== undefined && (region === null ? rejectsRegion(code) : region === fallback.region))
      this.#address = fallback;
    if (rejectsTime(code) && !Number.isNaN(dateMs)) this.#clockOffsetMs = dateMs - Date.now();
    else if (rejectsCredentials(status, code)) this.#areCredentialsRejected = true;
  }

  #currentCredentials(): ReturnType<CredentialSource> {
    const nowMs = performance.now();
    if (!this.#areCredentialsRejected || nowMs < this.#reloadedMs + RELOAD_INTERVAL_MS)
      return this.#credentials();
    this.#areCredentialsRejected = false;
    this.#reloadedMs = nowMs;
    return this.#credentials({ forceRefresh: true });
  }

  /** Each attempt is signed again, because signatures and credentials expire. */
  async #sign({ method, url, headers, body = NOTHING }: S3Request): Promise<Headers> {
    const { accessKeyId, secretAccessKey, sessionToken = '' } = await this.#currentCredentials();
    // The error of an invalid header would repeat its value.
    if (!/^[!-~]*$/.test(accessKeyId + sessionToken))
      throw new Error('the credentials contain a space, a line break or a non-ASCII character');
    if (this.#derived.size > 8) this.#derived.clear();
    const hash = (await sha256InSlices(body)).toString('hex');
    const signer = new AwsV4Signer({
      method,
      url,
      headers: { ...headers, 'x-amz-content-sha256': hash },
      accessKeyId,
      secretAccessKey,
      sessionToken,
      service: 's3',
      region: this.#address.region,
      datetime: new Date(Date.now() + this.#clockOffsetMs).toISOString().replace(/[:-]|\.\d{3}/g, ''),
      cache: this.#derived,
    });
    return (await signer.sign()).headers;
  }

  /** Returns the body of a success. Of a refusal, only the code and the message are reported: the rest repeats the request. */
  #check({ status, body, region }: S3Answer): Buffer {
    if (status >= 200 && status < 300) return body;
    const code = codeOf(body);
    const isElsewhere = region !== null && region !== this.#address.region && /^[\w-]+$/.test(region);
    const advice = isElsewhere ? `add ?region=${region} to the backup URL` : ADVICE[code];
    const [message = code] = elements(body.toString('utf8', 0, 8192), 'Message');
    const said = message === code ? '' : ` (${message.replace(/[\s\p{Cc}]+/gu, ' ').slice(0, 600)})`;
    throw new (isTransient(status, code) ? TransientFailure : Error)(
      `the store returned ${`${status} ${code}`.trim()}${said}${advice === undefined ? '' : `: ${advice}`}`,
    );
  }
}

/**
 * `fetch` copies each body and leaves the copies to the garbage collector, for which a busy node has no room. No redirect
 * is followed: it would carry the session token to another host.
 */
async function exchange(signed: S3Request, stallMs: number, signal: AbortSignal): Promise<S3Answer> {
  const { method, url, headers, body } = signed;
  const { request } = await (url.startsWith('https:') ? import('node:https') : import('node:http'));
  const length = body === undefined ? {} : { 'content-length': body.length };
  const outgoing = request(url, { method, headers: { ...headers, ...length }, signal });
  let response: IncomingMessage;
  try {
    response = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.on('response', resolve).on('error', reject).end(body);
    });
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // The pool may hold more dead connections than a call has attempts. Each failure removes one, so this ends.
    if (outgoing.reusedSocket && (code === 'ECONNRESET' || code === 'EPIPE'))
      return exchange(signed, stallMs, signal);
    throw error;
  }
  // The request reports only one timeout, and the agent's own may have used that up while the headers were slow.
  response.setTimeout(stallMs, () => response.destroy(new Error('the download has stalled')));
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk as Buffer);
  const status = response.statusCode!;
  // A server that refuses an upload may never read the rest of it.
  if (status >= 300 && !outgoing.writableFinished) outgoing.destroy();
  const region = response.headers['x-amz-bucket-region']?.toString() ?? null;
  return { status, region, dateMs: Date.parse(response.headers.date ?? ''), body: Buffer.concat(chunks) };
}

/** A bucket with Object Lock refuses uploads without a checksum. In FIPS mode, there is no MD5. */
async function checksumOf(body: Uint8Array): Promise<Record<string, string>> {
  const [header, kind] = getFips() ? ['x-amz-checksum-sha256', 'sha256'] : ['content-md5', 'md5'];
  const hash = createHash(kind);
  await inSlices(body, (slice) => void hash.update(slice));
  return { [header]: hash.digest('base64') };
}

/** Says what it means that a connection has failed for this reason. */
function faultOf(reason: string): string {
  if (/SELF_SIGNED_CERT|UNABLE_TO_(GET_ISSUER_CERT|VERIFY_LEAF)/.test(reason))
    return `has an untrusted certificate (${reason}): if you use a private CA, set NODE_EXTRA_CA_CERTS to its certificate file`;
  if (reason.includes('CERT_'))
    return `has an invalid certificate (${reason}): check its host names and dates`;
  return `does not answer (${reason})`;
}

function isAbsent({ status, body }: S3Answer): boolean {
  return status === 404 && codeOf(body) === 'NoSuchKey';
}

function codeOf(body: Buffer): string {
  return /<Code>([A-Z]\w{0,63})<\/Code>/.exec(body.toString('utf8', 0, 4096))?.[1] ?? '';
}

/** Percent-encodes the same characters as the signature does. */
function escaped(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** Returns the texts of the XML elements with this name. */
function elements(xml: string, name: string): string[] {
  const character = (whole: string, entity: string): string =>
    entity.startsWith('#')
      ? String.fromCodePoint(Number(`0${entity.slice(1)}`))
      : (ENTITIES[entity] ?? whole);
  return Array.from(xml.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g')), ([, text]) =>
    text!.replace(/&(#?\w+);/g, character),
  );
}
