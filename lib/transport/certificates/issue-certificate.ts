import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { isIP } from 'node:net';
import * as der from './der.ts';

/** A certificate and its private key, both in PEM. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

export interface CertificateRequest {
  /** A name for people to read; programs use the names below. */
  readonly commonName: string;
  /** Host names and IP addresses at which the holder can be reached. */
  readonly hosts?: readonly string[];
  /** Names of the form `cordwood://…`, which identify the holder. */
  readonly uris?: readonly string[];
  /** Whether the holder accepts connections, makes them, or both. */
  readonly usages: readonly ('server' | 'client')[];
  readonly days: number;
}

const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2';
const USAGES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const;
const DAY_MS = 86_400_000;
/** Certificates begin in the past, because a machine whose clock is behind would refuse one that begins now. */
const BEGINS_EARLIER_MS = 3_600_000;
/** Key usage bits in a byte with the highest bit first: 0 digitalSignature, 5 keyCertSign, 6 cRLSign. */
const SIGNS_DATA = der.bitString(Buffer.of(0b1000_0000), 7);
const SIGNS_CERTIFICATES = der.bitString(Buffer.of(0b0000_0110), 1);

/** Creates a certificate authority: a key and a self-signed certificate. */
export function createAuthority(commonName: string, days: number, now: Date = new Date()): KeyPair {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const name = nameOf(commonName);
  const certificate = build({
    issuer: name,
    subject: name,
    publicKey,
    signer: privateKey,
    signerId: keyIdOf(publicKey),
    days,
    now,
    extensions: [
      extension('2.5.29.19', der.sequence(der.boolean(true), der.integer(Buffer.of(0))), true),
      extension('2.5.29.15', SIGNS_CERTIFICATES, true),
    ],
  });
  return { certificate, key: pemOf(privateKey) };
}

/**
 * Creates a key and a certificate for it, signed by `authority`.
 *
 * @throws RangeError if the authority expires before the certificate would
 */
export function issueCertificate(
  authority: KeyPair,
  { commonName, hosts = [], uris = [], usages, days }: CertificateRequest,
  now: Date = new Date(),
): KeyPair {
  const issuer = new X509Certificate(authority.certificate);
  if (Date.parse(issuer.validTo) < now.getTime() + days * DAY_MS)
    throw new RangeError(
      `the authority is valid until ${issuer.validTo}, less than ${days} days from now: make a new one first`,
    );
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const names = [...hosts.map(hostName), ...uris.map((uri) => der.tagged(0x86, Buffer.from(uri, 'latin1')))];
  const certificate = build({
    issuer: subjectOf(issuer),
    subject: nameOf(commonName),
    publicKey,
    signer: createPrivateKey(authority.key),
    signerId: keyIdOf(createPublicKey(authority.certificate)),
    days,
    now,
    extensions: [
      extension('2.5.29.19', der.sequence(), true),
      extension('2.5.29.15', SIGNS_DATA, true),
      extension('2.5.29.37', der.sequence(...usages.map((usage) => der.objectId(USAGES[usage])))),
      ...(names.length === 0 ? [] : [extension('2.5.29.17', der.sequence(...names))]),
    ],
  });
  return { certificate, key: pemOf(privateKey) };
}

interface Content {
  readonly issuer: Uint8Array;
  readonly subject: Uint8Array;
  readonly publicKey: KeyObject;
  readonly signer: KeyObject;
  /** Identifies the signer's key, so that programs find the issuer among several authorities with the same name. */
  readonly signerId: Uint8Array;
  readonly days: number;
  readonly now: Date;
  readonly extensions: readonly Uint8Array[];
}

function build(content: Content): string {
  const { issuer, subject, publicKey, signer, signerId, days, now, extensions } = content;
  const algorithm = der.sequence(der.objectId(ECDSA_WITH_SHA256));
  const body = der.sequence(
    der.explicit(0, der.integer(Buffer.of(2))), // version 3
    der.integer(randomBytes(16)),
    algorithm,
    issuer,
    der.sequence(
      der.time(new Date(now.getTime() - BEGINS_EARLIER_MS)),
      der.time(new Date(now.getTime() + days * DAY_MS)),
    ),
    subject,
    publicKey.export({ type: 'spki', format: 'der' }),
    der.explicit(
      3,
      der.sequence(
        ...extensions,
        extension('2.5.29.14', der.octetString(keyIdOf(publicKey))),
        extension('2.5.29.35', der.sequence(der.tagged(0x80, signerId))),
      ),
    ),
  );
  const certificate = der.sequence(body, algorithm, der.bitString(sign('sha256', body, signer)));
  const lines = Buffer.from(certificate)
    .toString('base64')
    .match(/.{1,64}/g)!;
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`;
}

function extension(id: string, value: Uint8Array, critical = false): Uint8Array {
  const flag = critical ? [der.boolean(true)] : [];
  return der.sequence(der.objectId(id), ...flag, der.octetString(value));
}

function nameOf(commonName: string): Uint8Array {
  return der.sequence(der.set(der.sequence(der.objectId('2.5.4.3'), der.utf8String(commonName))));
}

/**
 * Returns the subject of a certificate as its original bytes. Programs compare them byte by byte with the issuer of a
 * signed certificate, so they are copied and not encoded again: an authority created elsewhere may have a name of
 * several parts.
 */
function subjectOf(certificate: X509Certificate): Uint8Array {
  // Certificate { body { [0] version, serial, algorithm, issuer, validity, subject, … } … }
  const [body] = itemsOf(certificate.raw);
  const parts = itemsOf(body!);
  return parts[(parts[0]![0] === 0xa0 ? 1 : 0) + 4]!;
}

/** Returns the values inside a constructed value, each with its tag and length. */
function itemsOf(value: Uint8Array): Uint8Array[] {
  const items: Uint8Array[] = [];
  const { start, end } = extentOf(value, 0);
  for (let at = start; at < end;) {
    const next = extentOf(value, at).end;
    items.push(value.subarray(at, next));
    at = next;
  }
  return items;
}

function extentOf(bytes: Uint8Array, at: number): { start: number; end: number } {
  const first = bytes[at + 1]!;
  if (first < 0x80) return { start: at + 2, end: at + 2 + first };
  const start = at + 2 + (first & 0x7f);
  const length = bytes.subarray(at + 2, start).reduce((sum, byte) => sum * 256 + byte, 0);
  return { start, end: start + length };
}

function hostName(host: string): Uint8Array {
  const family = isIP(host);
  if (family === 0) return der.tagged(0x82, Buffer.from(host, 'latin1'));
  return der.tagged(0x87, family === 4 ? Buffer.from(host.split('.').map(Number)) : ipv6Bytes(host));
}

function ipv6Bytes(host: string): Uint8Array {
  // The URL parser expands an embedded IPv4 address, and refuses an invalid one.
  const plain = new URL(`http://[${host}]`).hostname.slice(1, -1);
  const [before = '', after] = plain.split('::');
  const groups = (text: string): string[] => (text === '' ? [] : text.split(':'));
  const [head, tail] = [groups(before), groups(after ?? '')];
  const zeros = Array<string>(8 - head.length - tail.length).fill('0');
  return Buffer.from([...head, ...zeros, ...tail].map((group) => group.padStart(4, '0')).join(''), 'hex');
}

/** Identifies a key. Authorities created elsewhere may use another id; Node and OpenSSL then go by name alone. */
function keyIdOf(key: KeyObject): Uint8Array {
  return createHash('sha1')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest();
}

function pemOf(key: KeyObject): string {
  return key.export({ type: 'pkcs8', format: 'pem' }) as string;
}
