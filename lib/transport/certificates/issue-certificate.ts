import {
  createHash,
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { isIP } from 'node:net';
import * as der from './der.ts';
import { groupsOf } from '../../../protocol/address.ts';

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
/** Certificates begin in the past, because a host whose clock is behind would refuse one that begins now. */
const BEGINS_EARLIER_MS = 3_600_000;
/** Key usage bits in a byte with the highest bit first: 0 digitalSignature, 5 keyCertSign, 6 cRLSign. */
const SIGNS_DATA = der.bitString(Buffer.of(0b1000_0000), 7);
const SIGNS_CERTIFICATES = der.bitString(Buffer.of(0b0000_0110), 1);

/** Creates a certificate authority: a key and a self-signed certificate. */
export function createAuthority(commonName: string, days: number, now: Date = new Date()): KeyPair {
  return certify(null, { commonName, days }, now, [
    extension('2.5.29.19', der.sequence(der.boolean(true), der.integer(Buffer.of(0))), true),
    extension('2.5.29.15', SIGNS_CERTIFICATES, true),
  ]);
}

/**
 * Creates a key and a certificate for it, signed by `authority`, which `createAuthority` must have made.
 *
 * @throws RangeError if the CA expires before the certificate would
 */
export function issueCertificate(
  authority: KeyPair,
  { commonName, hosts = [], uris = [], usages, days }: CertificateRequest,
  now: Date = new Date(),
): KeyPair {
  const issuer = new X509Certificate(authority.certificate);
  if (Date.parse(issuer.validTo) < now.getTime() + days * DAY_MS)
    throw new RangeError(
      `the CA is valid until ${issuer.validTo}, less than ${days} days from now: create a new CA first`,
    );
  const names = [...hosts.map(hostName), ...uris.map((uri) => der.tagged(0x86, Buffer.from(uri, 'latin1')))];
  const signer = {
    commonName: issuer.subject.replace(/^CN=/, ''),
    privateKey: createPrivateKey(authority.key),
    publicKey: issuer.publicKey,
  };
  return certify(signer, { commonName, days }, now, [
    extension('2.5.29.19', der.sequence(), true),
    extension('2.5.29.15', SIGNS_DATA, true),
    extension('2.5.29.37', der.sequence(...usages.map((usage) => der.objectId(USAGES[usage])))),
    ...(names.length === 0 ? [] : [extension('2.5.29.17', der.sequence(...names))]),
  ]);
}

/** Creates a key, and a certificate for it that `authority` signs; null: it is signed with the key itself. */
function certify(
  authority: { commonName: string; privateKey: KeyObject; publicKey: KeyObject } | null,
  { commonName, days }: Pick<CertificateRequest, 'commonName' | 'days'>,
  now: Date,
  extensions: readonly Uint8Array[],
): KeyPair {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const signer = authority ?? { commonName, privateKey, publicKey };
  const algorithm = der.sequence(der.objectId(ECDSA_WITH_SHA256));
  const body = der.sequence(
    der.explicit(0, der.integer(Buffer.of(2))), // version 3
    der.integer(randomBytes(16)),
    algorithm,
    nameOf(signer.commonName),
    der.sequence(
      der.time(new Date(now.getTime() - BEGINS_EARLIER_MS)),
      der.time(new Date(now.getTime() + days * DAY_MS)),
    ),
    nameOf(commonName),
    publicKey.export({ type: 'spki', format: 'der' }),
    der.explicit(
      3,
      der.sequence(
        ...extensions,
        extension('2.5.29.14', der.octetString(keyIdOf(publicKey))),
        extension('2.5.29.35', der.sequence(der.tagged(0x80, keyIdOf(signer.publicKey)))),
      ),
    ),
  );
  const signed = der.sequence(body, algorithm, der.bitString(sign('sha256', body, signer.privateKey)));
  const lines = Buffer.from(signed)
    .toString('base64')
    .match(/.{1,64}/g)!;
  return {
    certificate: `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`,
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  };
}

function extension(id: string, value: Uint8Array, critical = false): Uint8Array {
  const flag = critical ? [der.boolean(true)] : [];
  return der.sequence(der.objectId(id), ...flag, der.octetString(value));
}

function nameOf(commonName: string): Uint8Array {
  return der.sequence(der.set(der.sequence(der.objectId('2.5.4.3'), der.utf8String(commonName))));
}

function hostName(host: string): Uint8Array {
  const family = isIP(host);
  if (family === 0) return der.tagged(0x82, Buffer.from(host, 'latin1'));
  const bytes =
    family === 4 ? host.split('.').map(Number) : groupsOf(host).flatMap((group) => [group >> 8, group & 255]);
  return der.tagged(0x87, Buffer.from(bytes));
}

/** Identifies a key, so that programs find the issuer among several CAs with the same name. */
function keyIdOf(key: KeyObject): Uint8Array {
  return createHash('sha1')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest();
}
