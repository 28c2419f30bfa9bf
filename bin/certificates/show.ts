import { readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { X509Certificate } from 'node:crypto';
import { certificateNames } from '../../lib/transport/certificates/certificate-names.ts';
import {
  certificatesIn,
  type Certificates,
  dateFault,
  type PemSource,
  readCertificates,
  timeText,
} from '../../lib/transport/certificates/read-certificates.ts';
import { ExitCode, oneLine } from '../support/options/exit-codes.ts';
import { printLine } from '../support/output/print.ts';
import { counted } from '../../lib/util/counted.ts';
import { pemFile } from './authority-directory.ts';

const DAY_MS = 86_400_000;

/** `cordwood cert show`. Returns the exit status. */
export function showCertificate(given: string): ExitCode {
  const isDirectory = statSync(given).isDirectory();
  const file = isDirectory ? path.join(given, 'tls.crt') : given;
  const certificate = certificateIn(file);
  const { hosts, cluster, nodeId, user } = certificateNames(certificate.subjectAltName);
  const [from, to] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  const left = Math.floor((to - Date.now()) / DAY_MS);
  const lines: [string, string][] = [
    ['name', certificate.subject.replaceAll('\n', ', ')],
    ['issued by', certificate.issuer.replaceAll('\n', ', ')],
    [
      'valid',
      `${timeText(from)} to ${timeText(to)} (${left < 0 ? 'expired' : `${counted(left, 'day')} left`})`,
    ],
  ];
  if (nodeId !== null) lines.push(['for', `node ${nodeId} of cluster ${cluster}`]);
  if (user !== null) lines.push(['for', `client ${user} of cluster ${cluster}`]);
  if (certificate.ca) lines.push(['for', 'issuing other certificates']);
  if (hosts.length > 0) lines.push(['reached as', hosts.join(', ')]);
  for (const [label, text] of lines) printLine(`${`${label}:`.padEnd(12)}${oneLine(text)}`);
  const fault = isDirectory ? faultIn(given) : dateFault({ validFrom: from, validTo: to });
  if (fault === null) return ExitCode.ok;
  printLine(`problem:    ${oneLine(fault)}`);
  return ExitCode.negative;
}

/** Returns the first certificate of a file, which may also be in the binary format of `.cer` files. */
function certificateIn(file: string): X509Certificate {
  const source = pemFile(file);
  return source.text.includes('-----BEGIN ')
    ? certificatesIn(source)[0]!
    : new X509Certificate(readFileSync(file));
}

/** Returns why a node could not use the directory. */
function faultIn(dir: string): string | null {
  const source = (name: string): PemSource => pemFile(path.join(dir, name));
  try {
    const all: Certificates = readCertificates({
      cert: source('tls.crt'),
      key: source('tls.key'),
      ca: source('ca.crt'),
    });
    return all.hasAuthority ? dateFault(all) : 'tls.crt was not issued by an authority in ca.crt';
  } catch (error) {
    return (error as Error).message;
  }
}
