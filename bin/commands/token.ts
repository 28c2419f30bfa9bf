import type { Command } from 'commander';
import type { TokenOptions } from '../tokens.ts';

export function register(program: Command): void {
  const token = program
    .command('token')
    .summary('make tokens for clients, and change what they may do')
    .description('Manages the tokens with which clients log in to nodes that run with --auth.');
  token
    .command('new')
    .summary('make a token for a client')
    .description(
      'Makes a token for a client. It prints the token on stdout, for the client, and on stderr the line for the ' +
        '--auth file, which has only its digest. The token is shown only once.',
    )
    .argument('<name>', 'name of the client, as it appears in logs')
    .option(
      '--rights <list>',
      'what the client may do: metrics, read, write, backup, admin, or none (default: read, or as in the file)',
    )
    .option(
      '--auth <file>',
      'put the line into this file; in a new file, clients without a token may do everything',
    )
    .option('--json', 'print both as one JSON object on stdout')
    .action(async (name: string, options: TokenOptions) => {
      const { printNewToken } = await import('../tokens.ts');
      printNewToken(name, options);
    });
  token
    .command('rights')
    .summary('change what a client may do')
    .description('Changes what a client may do. The name anonymous stands for all clients without a login.')
    .argument('<name>', 'name of the client, or anonymous')
    .argument('<list>', 'metrics, read, write, backup, admin, separated by commas, or none')
    .requiredOption('--auth <file>', 'the file to change')
    .action(async (name: string, list: string, options: { auth: string }) => {
      const { changeRights } = await import('../tokens.ts');
      changeRights(name, list, options.auth);
    });
  token
    .command('retire')
    .summary('remove the older of two tokens')
    .description('Removes the older of two tokens, once the client uses the newer one.')
    .argument('<name>', 'name of the client')
    .requiredOption('--auth <file>', 'the file to change')
    .action(async (name: string, options: { auth: string }) => {
      const { retireTokens } = await import('../tokens.ts');
      retireTokens(name, options.auth);
    });
}
