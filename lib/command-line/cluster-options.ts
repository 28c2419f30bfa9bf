import type { Command } from 'commander';
import { parseKey } from '../operations/operation-request.ts';
import { asUsage } from './exit-codes.ts';
import { time } from './numbers.ts';

/** Options of every command that connects. */
export interface ConnectionOptions {
  readonly addr?: string;
  readonly ca?: string;
  readonly certs?: string;
  readonly tlsServerName?: string;
  readonly tokenFile?: string;
  readonly trustedNetwork?: boolean;
  readonly namespace?: string;
}

/** Options of every command that talks to a cluster. */
export interface ClusterOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly timeout: number;
}

export function clusterOptions(command: Command, timeoutMs = 5_000): Command {
  return connectionOptions(command)
    .option(
      '--timeout <time>',
      'how long to wait for the command to complete',
      time('--timeout', { min: 1, max: 3_600_000 }),
      timeoutMs,
    )
    .option('--json', 'print JSON');
}

/** Whether the command line itself has `--timeout`, which is then a hard limit. */
export function isTimeoutGiven(command: Command): boolean {
  return command.getOptionValueSource('timeout') === 'cli';
}

/** Adds the option of commands that use data. */
export function namespaceOption(command: Command): Command {
  return command.option('--namespace <name>', 'use the data of this namespace ($CORDWOOD_NAMESPACE)');
}

/** Lets the programs that a command starts use its namespace. */
export function stayInNamespace({ namespace }: ConnectionOptions): void {
  if (namespace !== undefined) process.env['CORDWOOD_NAMESPACE'] = namespace;
}

/** Adds the options for the address and the security of a connection. */
export function connectionOptions(command: Command): Command {
  return securityOptions(
    command.option(
      '--addr <list>',
      'nodes to connect to: host:port,… (default: $CORDWOOD_ADDR, or the local cluster)',
    ),
  );
}

/** Returns the options with which a suggested command connects to the same cluster as this one. */
export function connectionFlags(options: ConnectionOptions): string[] {
  const flags = Object.entries({
    '--addr': options.addr,
    '--ca': options.ca,
    '--certs': options.certs,
    '--tls-server-name': options.tlsServerName,
    '--token-file': options.tokenFile,
  }).flatMap(([flag, value]) => (value === undefined ? [] : [flag, value]));
  return options.trustedNetwork === true ? [...flags, '--trusted-network'] : flags;
}

/** Adds the options for encrypted connections and logins. */
export function securityOptions(command: Command): Command {
  return command
    .option(
      '--ca <file>',
      'connect with TLS, and verify the nodes against this CA certificate ($CORDWOOD_CA)',
    )
    .option(
      '--certs <dir>',
      'connect with TLS, using the client certificate and CA in this directory ($CORDWOOD_CERTS)',
    )
    .option(
      '--tls-server-name <name>',
      'connect with TLS, and expect this host name, as through a tunnel ($CORDWOOD_TLS_SERVER_NAME)',
    )
    .option('--token-file <file>', 'log in with the token in this file ($CORDWOOD_TOKEN_FILE)')
    .option(
      '--trusted-network',
      'send the token to other hosts without TLS, too ($CORDWOOD_TRUSTED_NETWORK)',
    );
}

/** Parses an idempotency key, for commander. */
export function idempotencyKey(text: string): string {
  return asUsage(() => parseKey(text));
}
