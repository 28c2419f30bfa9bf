import { type Command, Option } from 'commander';
import { integer } from '../command-line/numbers.ts';

const certificates = () => import('../certificates.ts');
const MADE_DIRECTORY = 'directory that "cordwood cert new" has written';

export function register(program: Command): void {
  const cert = program
    .command('cert')
    .summary('make certificates for encrypted connections')
    .description(
      'Makes a private authority and all certificates that nodes and clients need. Keep the directory on a machine ' +
        'that runs no node, because its ca/ca.key can issue certificates for anybody. Nodes pick up new files automatically.',
    );
  const days = (): Option =>
    new Option('--days <n>', 'how long the certificates are valid')
      .argParser(integer('--days', 1, 3_650))
      .default(365);
  cert
    .command('new')
    .summary('make an authority, and a certificate for each node')
    .description('Makes an authority, and a certificate for each node.')
    .argument('<dir>', 'directory to write; it must not have an authority yet')
    .requiredOption(
      '--nodes <list>',
      'hosts of nodes 1, 2, …: names or IP addresses, as in --cluster; several names of one node with + between them',
    )
    .option('--name <name>', 'name of the cluster in the certificates (default: a random one)')
    .addOption(days())
    .action(async (dir: string, options: { nodes: string; name?: string; days: number }) => {
      (await certificates()).newCluster(dir, options);
    });
  cert
    .command('node')
    .summary('make the certificate of one node')
    .description(
      'Makes the certificate of one more node, or another one for a node whose addresses have changed.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .argument('<id>', 'number of the node', integer('a node id', 1, Number.MAX_SAFE_INTEGER))
    .argument('<host...>', 'names and IP addresses at which the node is reached')
    .addOption(days())
    .action(async (dir: string, id: number, hosts: string[], options: { days: number }) => {
      (await certificates()).issueForNode(dir, id, hosts, options.days);
    });
  cert
    .command('client')
    .summary('make a certificate for a client')
    .description(
      'Makes a certificate with which a client proves its name; --auth says what that name may do.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .argument('<name>', 'name of the client')
    .addOption(days())
    .action(async (dir: string, name: string, options: { days: number }) => {
      (await certificates()).issueForClient(dir, name, options.days);
    });
  cert
    .command('renew')
    .summary('renew all certificates')
    .description('Renews all certificates in the directory, for the same names and with new keys.')
    .argument('<dir>', MADE_DIRECTORY)
    .addOption(days())
    .action(async (dir: string, options: { days: number }) => {
      (await certificates()).renewAll(dir, options.days);
    });
  cert
    .command('replace-ca')
    .summary('make a new authority beside the old one')
    .description(
      'Makes a new authority beside the old one. Nodes and clients must trust both until all certificates are renewed.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .action(async (dir: string) => {
      (await certificates()).beginReplacement(dir);
    });
  cert
    .command('retire-ca')
    .summary('remove the old authority')
    .description('Removes the old authority, once all certificates are from the new one.')
    .argument('<dir>', MADE_DIRECTORY)
    .action(async (dir: string) => {
      (await certificates()).endReplacement(dir);
    });
  cert
    .command('show')
    .summary('print whom a certificate names, and when it expires')
    .description(
      'Prints whom a certificate names and when it expires. Exits with status 1 if it, or its key and authority in a directory, cannot be used.',
    )
    .argument('<file>', 'a certificate, or a directory with tls.crt, tls.key and ca.crt')
    .action(async (file: string) => {
      process.exitCode = (await certificates()).showCertificate(file);
    });
}
