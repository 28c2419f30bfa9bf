import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

export type Variables = Readonly<Record<string, string | undefined>>;

/**
 * Returns the region of the selected profile in AWS's shared files. As in the SDK, the credentials file takes precedence.
 * The SDK's own reader cannot be used, because that package is optional.
 */
export function profileRegion(variables: Variables): string | undefined {
  const profile = variables['AWS_PROFILE'] || 'default';
  const credentials = readShared(variables['AWS_SHARED_CREDENTIALS_FILE'] || '~/.aws/credentials', variables);
  const config = readShared(variables['AWS_CONFIG_FILE'] || '~/.aws/config', variables);
  return (
    regionIn(credentials, profile) ??
    regionIn(config, `profile ${profile}`) ??
    (profile === 'default' ? regionIn(config, profile) : undefined)
  );
}

/** The SDK treats a file that cannot be read as empty. */
function readShared(file: string, variables: Variables): string {
  try {
    if (!file.startsWith('~/')) return readFileSync(file, 'utf8');
    const home = variables['HOME'] || (variables === process.env ? homedir() : '');
    return home === '' ? '' : readFileSync(path.join(home, file.slice(2)), 'utf8');
  } catch {
    return '';
  }
}

function regionIn(text: string, wantedSection: string): string | undefined {
  let section: string | undefined;
  let region: string | undefined;
  // Indented lines after a setting without a value belong to that setting.
  let isNested = false;
  for (const line of text.split(/\r?\n/).map((each) => each.replace(/(^|\s)[#;].*/, '').trimEnd())) {
    const [, header] = /^\s*\[(.*)\]$/.exec(line) ?? [];
    const [, indent, name, value] = /^(\s*)([\w-]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (header !== undefined) [section, isNested] = [header.replace(/["']/g, '').trim(), false];
    if (name === undefined || (isNested && indent !== '')) continue;
    isNested = value === '';
    if (section === wantedSection && name === 'region' && !isNested) region = value;
  }
  return region;
}
