import { CertificateStore } from '../../transport/certificates/certificate-store.ts';
import { PeerTls } from '../../transport/tls/peer-tls.ts';
import type { Finding } from '../../util/finding.ts';
import type { NodeTlsOptions } from '../0-base/options/node-options.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import { aboutCertificates, aboutNodeName, logDaily } from '../8-api/status/security-findings.ts';

export interface OpenPeerTls {
  readonly tls: PeerTls;
  readonly certificates: CertificateStore;
  findings(): Finding[];
  close(): void;
}

/**
 * Reads the certificates for connections with the other nodes, and follows changes of their files. Its modules are
 * imported statically: with `import()`, programs that embed a node could no longer be bundled into one file.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export async function openPeerTls(
  options: NodeTlsOptions,
  { id, logger, peerAddress }: Pick<ResolvedOptions, 'id' | 'logger' | 'peerAddress'>,
  hasPeers: () => boolean = () => true,
): Promise<OpenPeerTls> {
  const { peers: mode = 'require', loopback = false, ...source } = options;
  const certificates = await CertificateStore.open(source, {
    port: 'peer',
    hasPeers,
    onChange: ({ validTo }) => {
      logger.info(
        { validTo: new Date(validTo).toISOString() },
        'new connections with other nodes use the new certificate',
      );
    },
    onFault: (fault) => {
      if (fault === null) logger.info({}, 'the certificate files for peer connections are valid again');
      else logger.warn({}, `the certificate for peer connections was not reloaded: ${fault}`);
    },
  });
  const findings = (): Finding[] => [
    ...aboutCertificates('peer', certificates),
    ...aboutNodeName(certificates.current, id, peerAddress),
  ];
  const stopLog = logDaily(findings, (level, { code, message }) => logger[level]({ code }, message));
  return {
    certificates,
    tls: new PeerTls({ certificates, mode, loopback }, id, peerAddress),
    findings,
    close: () => {
      stopLog();
      certificates.close();
    },
  };
}
