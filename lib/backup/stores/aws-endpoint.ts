import { type AwsProfile, variableOf, type Variables } from './aws-profile.ts';

/*
 * The AWS SDK's settings for the endpoint. One is followed if it cannot lead away from the bucket in which
 * a backup may already exist. Otherwise it causes a warning.
 */

/** The domains of AWS's partitions, by the prefix of their regions. The others are in amazonaws.com. */
const DOMAINS: Readonly<Record<string, string>> = {
  'cn-': 'amazonaws.com.cn',
  'eusc-': 'amazonaws.eu',
  'us-iso-': 'c2s.ic.gov',
  'us-isob-': 'sc2s.sgov.gov',
  'us-isof-': 'csp.hci.ic.gov',
  'eu-isoe-': 'cloud.adc-e.uk',
};
/** The regions whose hosts are in amazonaws.com, so that a backup may exist there. */
const REACHABLE_REGION = /^[a-z]{2}(-gov)?-[a-z]+-\d\d?$/;
const FIPS_REGION = /^(us|ca)-/;

export class AwsEndpoint {
  /** A message for each setting that is not followed. They repeat no value, since that may hold a secret. */
  readonly warnings: Set<string> = new Set();
  /** The endpoint that replaces AWS's own, if any. */
  readonly custom: string | undefined;
  readonly #variables: Variables;
  readonly #profile: AwsProfile;

  /** `ofUrl`: the `endpoint` of the backup URL. */
  constructor(ofUrl: string | undefined, region: string, variables: Variables, profile: AwsProfile) {
    this.#variables = variables;
    this.#profile = profile;
    this.custom = ofUrl ?? this.#configured(region);
  }

  /** Returns the URL of the service. `isPathStyle`: the bucket is not part of the host name. */
  urlIn(region: string, isPathStyle: boolean): string {
    const [fips, dualStack] = [
      this.#enabledBy('use_fips_endpoint'),
      this.#enabledBy('use_dualstack_endpoint'),
    ];
    if (this.custom !== undefined) {
      for (const setting of [fips, dualStack])
        if (setting !== undefined)
          this.#ignore(
            setting,
            'the backup has a custom endpoint. Make sure that this endpoint meets the requirement',
          );
      return this.custom;
    }
    const hasFips = FIPS_REGION.test(region) && !isPathStyle;
    if (fips !== undefined && !hasFips)
      this.#ignore(
        fips,
        'S3 has FIPS endpoints only in the US and Canada, and only with the bucket in the host name. ' +
          'To use such an endpoint anyway, add ?endpoint=URL to the backup URL',
      );
    const domain =
      Object.entries(DOMAINS).find(([prefix]) => region.startsWith(prefix))?.[1] ?? 'amazonaws.com';
    return `https://s3${fips && hasFips ? '-fips' : ''}${dualStack ? '.dualstack' : ''}.${region}.${domain}`;
  }

  #configured(region: string): string | undefined {
    const variable = ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'].find((name) => this.#variables[name]);
    const ignoring = this.#enabledBy('ignore_configured_endpoint_urls');
    if (variable !== undefined) {
      if (ignoring !== undefined)
        this.#ignore(
          ignoring,
          `an existing backup may be at ${variable}. To use AWS instead, unset that variable`,
        );
      return variableOf(this.#variables, variable);
    }
    const { endpoint } = this.#profile;
    if (endpoint === undefined || ignoring !== undefined) return undefined;
    if (!REACHABLE_REGION.test(region)) return endpoint;
    this.#ignore(
      this.#inProfile('endpoint_url'),
      'an existing backup may be in AWS, so requests go to AWS. To use that endpoint, add ?endpoint=URL to the backup URL, or set ' +
        'AWS_ENDPOINT_URL_S3. To stay with AWS, set AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true',
    );
    return undefined;
  }

  /** Returns the name of the variable or profile setting that switches this on; undefined if it is off. */
  #enabledBy(key: string): string | undefined {
    const variable = `AWS_${key.toUpperCase()}`;
    const sources = [
      [variable, variableOf(this.#variables, variable)],
      [this.#inProfile(key), this.#profile.settings[key]],
    ] as const;
    for (const [setting, value] of sources) {
      if (value === 'true' || value === 'false') return value === 'true' ? setting : undefined;
      if (value) this.#ignore(setting, 'its value must be true or false');
    }
    return undefined;
  }

  #inProfile(key: string): string {
    return `${key} in the AWS profile ${JSON.stringify(this.#profile.name)}`;
  }

  #ignore(setting: string, reason: string): void {
    this.warnings.add(`the backup ignores ${setting}, because ${reason}`);
  }
}
