import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes, webcrypto } from 'node:crypto';
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import { crcOf } from '../../protocol/crc.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { BackupKey } from './backup-keys.ts';
import { inSlices, sha256InSlices } from './slices.ts';
import { Obstacle } from './obstacle.ts';

/*
 * Every object of a backup (docs/internals/storage.md, "Continuous backup"):
 * ```
 * 0       4         5             6        7   8              12      20     52    56
 * | magic | version | compression | cipher | 0 | contentBytes | keyId | salt | crc | payload … | tag or SHA-256 |
 * ```
 */
const MAGIC = 'CWBO';
const VERSION = 1;
const [KEY_AT, SALT_AT, CRC_AT, HEADER_BYTES] = [12, 20, 52, 56];
const TAG_BYTES = 16;
const HASH_BYTES = 32;
const BROTLI = 1;
const AES_GCM = 1;
/** The fastest level that finds repeats. */
const QUALITY = 1;
/**
 * That level uses no larger window. A larger one would make each thread of the pool keep a buffer of twice
 * its size.
 */
const WINDOW_BITS = 18;
/** Random values between short keys shrink by 4 %, and unpacking them would double the CPU time of a restore. */
const WORTHWHILE_SHARE = 7 / 8;
/**
 * Large content is sampled first, because compressing it costs the same CPU time whether or not it shrinks.
 */
const [SAMPLES, SAMPLE_BYTES, SAMPLED_FROM_BYTES] = [8, 4 << 10, 512 << 10];

/** An object that is missing, or not as it was written. */
export function damaged(name: string, fault: string): CordwoodError {
  return new Obstacle('BACKUP_DAMAGED', 'badObject', `the backup object ${name} ${fault}`);
}

/** Compresses, encrypts and authenticates objects. */
export class Envelope {
  readonly #keys: readonly BackupKey[];
  readonly #inlineBytes: number;

  /** Content of more than `inlineBytes` is handled in slices or by Node's thread pool, so that it holds up no request. */
  constructor(keys: readonly BackupKey[], inlineBytes: number) {
    this.#keys = keys;
    this.#inlineBytes = inlineBytes;
  }

  /** The result can be opened only under this `name`, so one object cannot be substituted for another. */
  async seal(name: string, content: Uint8Array): Promise<Uint8Array> {
    const [key] = this.#keys;
    const isInline = content.length <= this.#inlineBytes;
    const payload = await packed(content, isInline);
    const header = Buffer.alloc(HEADER_BYTES);
    header.write(MAGIC, 'latin1');
    header.set([VERSION, payload === content ? 0 : BROTLI, key === undefined ? 0 : AES_GCM], 4);
    header.writeUInt32LE(content.length, 8);
    header.write(key?.id ?? '', KEY_AT, 'hex');
    header.set(key === undefined ? hashOfName(name) : randomBytes(CRC_AT - SALT_AT), SALT_AT);
    header.writeUInt32LE(crcOf(header, 0, CRC_AT), CRC_AT);
    const end = HEADER_BYTES + payload.length;
    const object = Buffer.concat([header, payload], end + (key === undefined ? HASH_BYTES : TAG_BYTES));
    const signed = object.subarray(0, end);
    if (key === undefined) object.set(await (isInline ? sha256(signed, true) : sha256InSlices(signed)), end);
    else object.set(await encrypt(cipherOf(key, header, name), signed.subarray(HEADER_BYTES), isInline), end);
    return object;
  }

  /** @throws CordwoodError `BACKUP_DAMAGED`, `WRONG_KEY`, `INCOMPATIBLE_VERSION` */
  async open(name: string, bytes: Uint8Array): Promise<Uint8Array> {
    const object = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const header = object.subarray(0, HEADER_BYTES);
    const isWhole = object.length >= HEADER_BYTES + TAG_BYTES && header.toString('latin1', 0, 4) === MAGIC;
    if (!isWhole || header.readUInt32LE(CRC_AT) !== crcOf(header, 0, CRC_AT)) throw damaged(name, ALTERED);
    if (header[4] !== VERSION || header[5]! > BROTLI || header[6]! > AES_GCM || header[7] !== 0)
      throw new CordwoodError(
        'INCOMPATIBLE_VERSION',
        `a later version of Cordwood wrote ${name}: use that version to read the backup`,
      );
    const contentBytes = header.readUInt32LE(8);
    const isInline = contentBytes <= this.#inlineBytes;
    const payload = await (header[6] === AES_GCM
      ? decrypt(cipherOf(this.#keyOf(name, header), header, name), object.subarray(HEADER_BYTES), isInline)
      : this.#plain(name, object, isInline));
    if (payload === null) throw damaged(name, ALTERED);
    if (header[5] !== BROTLI) return payload;
    const options = { chunkSize: Math.max(contentBytes, 1024), maxOutputLength: Math.max(contentBytes, 1) };
    return isInline
      ? zlib.brotliDecompressSync(payload, options)
      : promisify(zlib.brotliDecompress)(payload, options);
  }

  #keyOf(name: string, header: Buffer): BackupKey {
    const id = header.toString('hex', KEY_AT, SALT_AT);
    const key = this.#keys.find((each) => each.id === id);
    if (key !== undefined) return key;
    const given = this.#keys.map((each) => each.id).join(', ') || 'none';
    const message = `${name} is encrypted with the key ${id}, and the keys given are: ${given}. Add that key to the key file`;
    throw new CordwoodError('WRONG_KEY', message);
  }

  async #plain(name: string, object: Buffer, isInline: boolean): Promise<Uint8Array | null> {
    // Anyone with write access to the bucket could have forged an unencrypted object.
    if (this.#keys.length > 0) throw damaged(name, 'is not encrypted, but belongs to an encrypted history');
    const end = object.length - HASH_BYTES;
    if (end < HEADER_BYTES || !hashOfName(name).equals(object.subarray(SALT_AT, CRC_AT))) return null;
    const hash = await sha256(object.subarray(0, end), isInline);
    return object.subarray(end).equals(hash) ? object.subarray(HEADER_BYTES, end) : null;
  }
}

const ALTERED = 'is truncated or modified';

/** Resolves to `content` itself if compressing it gains little. */
async function packed(content: Uint8Array, isInline: boolean): Promise<Uint8Array> {
  const optionsFor = ({ length }: Uint8Array): zlib.BrotliOptions => ({
    chunkSize: Math.max(length, 1024),
    params: {
      [zlib.constants.BROTLI_PARAM_QUALITY]: QUALITY,
      [zlib.constants.BROTLI_PARAM_LGWIN]: WINDOW_BITS,
    },
  });
  if (content.length >= SAMPLED_FROM_BYTES) {
    const step = Math.floor(content.length / SAMPLES);
    const sample = Buffer.concat(
      Array.from({ length: SAMPLES }, (_, i) => content.subarray(i * step, i * step + SAMPLE_BYTES)),
    );
    if (zlib.brotliCompressSync(sample, optionsFor(sample)).length > WORTHWHILE_SHARE * sample.length)
      return content;
  }
  const result = isInline
    ? zlib.brotliCompressSync(content, optionsFor(content))
    : await promisify(zlib.brotliCompress)(content, optionsFor(content));
  return result.length < WORTHWHILE_SHARE * content.length ? result : content;
}

/** Web Crypto refuses shared memory. */
type Unshared = Uint8Array<ArrayBuffer>;

interface Cipher {
  readonly key: Unshared;
  readonly iv: Unshared;
  readonly additionalData: Unshared;
}

/** Each object has its own key, so GCM nonces cannot collide however many objects there are. */
function cipherOf({ secret }: BackupKey, header: Buffer, name: string): Cipher {
  const derived = Buffer.from(
    hkdfSync('sha256', secret, header.subarray(SALT_AT, CRC_AT), 'cordwood backup', 44),
  );
  const additionalData = Buffer.concat([header, Buffer.from(name)]);
  return { key: derived.subarray(0, 32), iv: derived.subarray(32), additionalData };
}

/** Encrypts `payload` in place, and resolves to its tag. */
async function encrypt(cipher: Cipher, payload: Uint8Array, isInline: boolean): Promise<Uint8Array> {
  const aes = createCipheriv('aes-256-gcm', cipher.key, cipher.iv).setAAD(cipher.additionalData);
  let done = 0;
  const keep = (bytes: Uint8Array): void => {
    payload.set(bytes, done);
    done += bytes.length;
  };
  if (isInline) keep(aes.update(payload));
  else await inSlices(payload, (slice) => keep(aes.update(slice)));
  keep(aes.final());
  return aes.getAuthTag();
}

/** Resolves to null if the tag at the end of `sealed` does not verify. */
async function decrypt(cipher: Cipher, sealed: Uint8Array, isInline: boolean): Promise<Uint8Array | null> {
  try {
    if (!isInline) return await decryptInPool(cipher, sealed);
    const aes = createDecipheriv('aes-256-gcm', cipher.key, cipher.iv).setAAD(cipher.additionalData);
    const payload = aes.setAuthTag(sealed.subarray(-TAG_BYTES)).update(sealed.subarray(0, -TAG_BYTES));
    aes.final();
    return payload;
  } catch {
    return null;
  }
}

async function decryptInPool(cipher: Cipher, bytes: Uint8Array): Promise<Uint8Array> {
  const { subtle } = webcrypto;
  const { key, ...parameters } = cipher;
  const imported = await subtle.importKey('raw', key, 'AES-GCM', false, ['decrypt']);
  return new Uint8Array(
    await subtle.decrypt({ name: 'AES-GCM', ...parameters }, imported, bytes as Unshared),
  );
}

async function sha256(bytes: Uint8Array, isInline: boolean): Promise<Uint8Array> {
  if (isInline) return createHash('sha256').update(bytes).digest();
  return new Uint8Array(await webcrypto.subtle.digest('SHA-256', bytes as Unshared));
}

function hashOfName(name: string): Buffer {
  return createHash('sha256').update(name).digest();
}
