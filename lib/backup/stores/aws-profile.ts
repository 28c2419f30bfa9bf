import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import { unquoted } from '../../util/text.ts';

export type Variables = Readonly<Record<string, string | undefined>>;

/** Reads a variable as a shell would have passed it. Some env files keep quotes. */
export function variableOf(variables: Variables, name: string): string | undefined {
  const text = variables[name];
  return text === undefined ? undefined : unquoted(text);
}

/** The settings of one section. A nested setting has a name such as `s3.endpoint_url`. */
type Section = Readonly<Record<string, string | undefined>>;

/** What the selected profile in AWS's shared files says. */
export interface AwsProfile {
  readonly name: string;
  readonly region: string | undefined;
  /** The `endpoint_url` for S3 in its `services` section, or else its own. */
  readonly endpoint: string | undefined;
  readonly settings: Section;
}

/**
 * As in the SDK, the credentials file takes precedence for the region, and the config file for the rest. The SDK's own
 * reader cannot be used, because that package is optional.
 */
export function readProfile(variables: Variables): AwsProfile {
  const name = variableOf(variables, 'AWS_PROFILE') || 'default';
  const credentials = readShared(
    variableOf(variables, 'AWS_SHARED_CREDENTIALS_FILE') || '~/.aws/credentials',
    variables,
  );
  const config = readShared(variableOf(variables, 'AWS_CONFIG_FILE') || '~/.aws/config', variables);
  const ofCredentials = sectionIn(credentials, name);
  const ofConfig = {
    ...(name === 'default' && sectionIn(config, name)),
    ...sectionIn(config, `profile ${name}`),
  };
  const settings = { ...ofCredentials, ...ofConfig };
  const services =
    settings['services'] === undefined ? {} : sectionIn(config, `services ${settings['services']}`);
  return {
    name,
    region: ofCredentials['region'] ?? ofConfig['region'],
    endpoint: services['s3.endpoint_url'] ?? settings['endpoint_url'],
    settings,
  };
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

function sectionIn(text: string, wantedSection: string): Section {
  const settings: Record<string, string> = {};
  let section: string | undefined;
  // Indented lines after a setting without a value belong to that setting.
  let parent: string | undefined;
  for (const line of text.split(/\r?\n/).map((each) => each.replace(/(^|\s)[#;].*/, '').trimEnd())) {
    const [, header] = /^\s*\[(.*)\]$/.exec(line) ?? [];
    const [, indent, name, value = ''] = /^(\s*)([\w-]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (header !== undefined) [section, parent] = [header.replace(/["']/g, '').trim(), undefined];
    if (name === undefined) continue;
    if (indent === '') parent = undefined;
    if (value === '') parent = name;
    else if (section === wantedSection) settings[parent === undefined ? name : `${parent}.${name}`] = value;
  }
  return settings;
}
