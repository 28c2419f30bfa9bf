// The settings of the AWS SDK. These tests compare addresses and keys, and send no request.
import { readFileSync, writeFileSync } from 'node:fs';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import t from '../support/tap.ts';
import { openStore } from '../../lib/backup/stores/open-store.ts';
import { s3AddressOf } from '../../lib/backup/stores/s3-address.ts';
import { divertWarnings } from '../../lib/util/warn-once.ts';
import { root } from '../support/root.ts';
import { testDir } from '../support/test-dir.ts';

const dir = testDir(t);
const FILES = { AWS_CONFIG_FILE: `${dir}/config`, AWS_SHARED_CREDENTIALS_FILE: `${dir}/credentials` };
writeFileSync(
  FILES.AWS_CONFIG_FILE,
  `[profile minio]
endpoint_url = https://minio.example
[profile r2]
region = auto
endpoint_url = https://r2.example
[profile split]
region = fr-par
services = own
endpoint_url = https://all.example
[services own]
sqs =
  endpoint_url = https://sqs.example
s3 =
  endpoint_url = https://s3.example
[profile federal]
region = us-gov-west-1
use_fips_endpoint = true
use_dualstack_endpoint = true
`,
);
const FIPS = { AWS_USE_FIPS_ENDPOINT: 'true' };
const DUAL = { AWS_USE_DUALSTACK_ENDPOINT: 'true' };
const IGNORE = { AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'true' };
const OWN = { AWS_ENDPOINT_URL: 'https://own.example' };
const PLAIN = 'shop.s3.us-east-1.amazonaws.com';

await t.test('a setting is followed, or named in a warning', async (t) => {
  const cases: [url: string, variables: Record<string, string>, address: string, ...warnings: RegExp[]][] = [
    ['shop', FIPS, 'shop.s3-fips.us-east-1.amazonaws.com'],
    ['shop', { AWS_REGION: "'eu-west-1' " }, 'shop.s3.eu-west-1.amazonaws.com'],
    ['shop?region=eu-west-1', DUAL, 'shop.s3.dualstack.eu-west-1.amazonaws.com'],
    ['my.shop?region=cn-north-1', DUAL, 's3.dualstack.cn-north-1.amazonaws.com.cn/my.shop'],
    ['shop', { AWS_PROFILE: 'federal' }, 'shop.s3-fips.dualstack.us-gov-west-1.amazonaws.com'],
    [
      'shop',
      { AWS_PROFILE: 'federal', AWS_USE_FIPS_ENDPOINT: 'false' },
      'shop.s3.dualstack.us-gov-west-1.amazonaws.com',
    ],
    ['shop?region=eusc-de-east-1', {}, 'shop.s3.eusc-de-east-1.amazonaws.eu'],
    ['shop?region=us-isob-east-1', {}, 'shop.s3.us-isob-east-1.sc2s.sgov.gov'],
    ['shop?region=eu-west-1', FIPS, 'shop.s3.eu-west-1.amazonaws.com', /AWS_USE_FIPS_ENDPOINT/],
    ['my.shop', FIPS, 's3.us-east-1.amazonaws.com/my.shop', /AWS_USE_FIPS_ENDPOINT/],
    ['shop', { AWS_USE_FIPS_ENDPOINT: 'yes' }, PLAIN, /AWS_USE_FIPS_ENDPOINT.*true or false/],
    [
      'shop',
      { ...OWN, AWS_PROFILE: 'federal' },
      'own.example/shop',
      /use_fips_endpoint.*"federal"/,
      /use_dualstack_endpoint/,
    ],
    ['shop', { AWS_PROFILE: 'minio' }, PLAIN, /endpoint_url in the AWS profile "minio".*\?endpoint=/],
    ['shop', { AWS_PROFILE: 'minio', ...IGNORE }, PLAIN],
    ['shop', { AWS_PROFILE: 'minio', ...OWN }, 'own.example/shop'],
    ['shop?endpoint=https://url.example', { AWS_PROFILE: 'minio', ...OWN, ...IGNORE }, 'url.example/shop'],
    ['shop', { ...OWN, ...IGNORE }, 'own.example/shop', /AWS_IGNORE_CONFIGURED_ENDPOINT_URLS/],
    ['shop', { AWS_PROFILE: 'r2' }, 'r2.example/shop'],
    ['shop', { AWS_PROFILE: 'split' }, 's3.example/shop'],
    ['shop?region=us-east-1', { AWS_PROFILE: 'split' }, PLAIN, /endpoint_url/],
  ];
  for (const [url, variables, address, ...expected] of cases) {
    const { bucketUrl, warnings } = s3AddressOf(`s3://${url}`, { ...FILES, ...variables });
    const name = `${url} with ${JSON.stringify(variables)}`;
    t.equal(bucketUrl, `https://${address}`, name);
    t.match(warnings, expected, name);
  }
  const { fallback } = s3AddressOf('s3://shop', { ...FILES, AWS_PROFILE: 'r2' });
  t.equal(fallback?.bucketUrl, 'https://r2.example/shop', 'the default region is tried at the same endpoint');
});

await t.test('a store warns once of each setting, and shows no value', async (t) => {
  const warnings: string[] = [];
  divertWarnings((code, message) => warnings.push(`${code} ${message}`));
  const variables = {
    ...FILES,
    AWS_PROFILE: 'minio',
    AWS_ACCESS_KEY_ID: 'id-7',
    AWS_SECRET_ACCESS_KEY: 'key-7',
  };
  openStore('s3://shop', () => ({ accessKeyId: 'own', secretAccessKey: 'own' }), variables);
  t.match(warnings, [/^CORDWOOD_S3_SETTING .*endpoint_url/], 'given credentials leave no doubt');
  openStore('s3://shop', undefined, variables);
  t.match(warnings, [/endpoint_url/, /AWS_ACCESS_KEY_ID.*AWS_PROFILE/]);
  t.notMatch(warnings.join(), /-7|example/);
});

await t.test("the manual's recipe for bundles picks up rotated keys", async (t) => {
  t.match(
    readFileSync(`${root}/docs/backup.md`, 'utf8'),
    '`credentials: defaultProvider({ ignoreCache: true })`',
  );
  for (const name of Object.keys(process.env))
    if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
  Object.assign(process.env, FILES, { AWS_PROFILE: 'ops', AWS_EC2_METADATA_DISABLED: 'true' });
  const rotate = (id: string): void =>
    writeFileSync(
      FILES.AWS_SHARED_CREDENTIALS_FILE,
      `[ops]\naws_access_key_id=${id}\naws_secret_access_key=secret\n`,
    );
  const credentials = defaultProvider({ ignoreCache: true });
  rotate('FIRST');
  t.equal((await credentials()).accessKeyId, 'FIRST');
  rotate('SECOND');
  t.equal((await credentials({ forceRefresh: true })).accessKeyId, 'SECOND');
  t.equal((await credentials()).accessKeyId, 'SECOND');
});
