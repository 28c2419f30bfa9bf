import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { nodeCertificates } from '../../../../bench/support/node-certificates.ts';
import { newToken } from '../../../../lib/server/access/identities.ts';
import type { Right } from '../../../../protocol/constants.ts';
import { type ClusterOptions, TestCluster } from '../../../support/cluster/test-cluster.ts';

/** A client that the nodes know, as the `--auth` file has it. */
export interface KnownClient {
  readonly rights: readonly Right[];
  readonly requestsPerSecond?: number;
}

export interface SecuredOptions {
  readonly nodes: number;
  readonly clients: Readonly<Record<string, KnownClient>>;
  readonly args?: readonly string[];
}

/** How a client gets in: passed on to other processes as it is. */
export interface Credentials {
  readonly addresses: readonly string[];
  readonly tls: { readonly ca: string };
  readonly tokenFile: string;
}

/** A cluster with TLS on all ports, whose clients have tokens. Without one, they may only read. */
export class SecuredNodes {
  readonly cluster: TestCluster;

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
  }

  static async open({ nodes, clients, args = [] }: SecuredOptions): Promise<SecuredNodes> {
    const prepare = (dir: string): void => {
      nodeCertificates(dir, nodes);
      const users = Object.entries(clients).map(([name, known]) => {
        const { token, digest } = newToken(name);
        writeFileSync(path.join(dir, `${name}.token`), token);
        return [name, { tokens: [digest], ...known }] as const;
      });
      const file = { users: Object.fromEntries(users), anonymous: { rights: ['read', 'metrics'] } };
      writeFileSync(path.join(dir, 'auth.json'), JSON.stringify(file));
    };
    const argsOf: ClusterOptions['argsOf'] = (id, dir) => [
      ...['--certs', path.join(dir, `certs-${id}`), '--peer-tls', 'require-all'],
      ...['--auth', path.join(dir, 'auth.json')],
    ];
    return new SecuredNodes(await TestCluster.open({ nodes, args, prepare, argsOf }));
  }

  /** What the client `name` needs to connect to all nodes, or to those at `addresses`. */
  credentials(name: string, addresses: readonly string[] = this.cluster.addresses): Credentials {
    const { dir } = this.cluster;
    return {
      addresses,
      tls: { ca: path.join(dir, 'certs-1', 'ca.crt') },
      tokenFile: path.join(dir, `${name}.token`),
    };
  }
}
