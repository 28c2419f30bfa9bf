// The resources in docs/dapr.md and deploy/dapr are what Dapr, Compose and Kubernetes understand.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../support/tap.ts';
import { parse, parseAllDocuments } from 'yaml';
import { deliverySettings } from '../../lib/extensions/dapr/delivery.ts';
import { composeFaults, misfits, type Resource, typed } from '../deploy/support/schemas.ts';
import { readCommandPage } from './support/command-page.ts';
import { fences, readDocument } from './support/fences.ts';
import { root } from '../support/root.ts';

const FILE = 'docs/dapr.md';
const yaml = fences(FILE).filter(({ language }) => language === 'yaml');

interface DaprResource extends Resource {
  readonly metadata: { readonly name: string };
  readonly scopes?: readonly string[];
  readonly spec: { readonly type?: string; readonly version?: string; readonly baseUrl?: string };
}

interface Compose {
  readonly services: Readonly<Record<string, { readonly command?: readonly string[] }>>;
}

interface Deployment extends Resource {
  readonly spec: {
    readonly template: {
      readonly metadata: { readonly annotations: Readonly<Record<string, string>> };
      readonly spec: { readonly containers: readonly { readonly name: string; readonly args?: string[] }[] };
    };
  };
}

const commands = readCommandPage();
const help = commands.slice(commands.indexOf('\n## cordwood dapr\n')).split('\n## ', 2).join('');

/** What is run with the image is a command with options that it has. */
function checkCommand(t: Test, [name, ...args]: readonly string[]): void {
  t.equal(name, 'dapr');
  for (const option of args.filter((arg) => arg.startsWith('--'))) t.match(help, `  ${option} <`);
}

t.test('the resources of Dapr', async (t) => {
  const resources = yaml
    .flatMap(({ code }) => parseAllDocuments(code).map((document) => document.toJS() as DaprResource))
    .filter(({ apiVersion }) => apiVersion === 'dapr.io/v1alpha1');
  t.strictSame(
    resources.map(({ kind, spec }) => [kind, spec.type ?? spec.baseUrl, spec.version]),
    [
      ['Component', 'state.cordwood', 'v1'],
      ['Component', 'pubsub.cordwood', 'v1'],
      ['HTTPEndpoint', 'http://127.0.0.1:12380', undefined],
    ],
  );
  for (const { kind, scopes } of resources) if (kind === 'Component') t.strictSame(scopes, ['shop']);
});

t.test('compose', async (t) => {
  const added = parse(readDocument('deploy/dapr/compose.yaml')) as Compose;
  t.strictSame(composeFaults(added), []);
  checkCommand(t, added.services['shop-component']!.command!);
  const nodes = parse(readFileSync(path.join(root, 'deploy/compose.yaml'), 'utf8'), {
    merge: true,
  }) as Compose;
  for (const [node] of added.services['shop-component']!.command![2]!.matchAll(/\w+(?=:)/g))
    t.ok(node in nodes.services, node);
});

t.test('kubernetes', async (t) => {
  const text = readDocument('deploy/dapr/deployment.yaml');
  const deployment = parse(text) as Deployment;
  t.strictSame(misfits([typed(deployment)]), []);
  const { metadata, spec } = deployment.spec.template;
  const container = spec.containers.find(
    ({ name }) => name === metadata.annotations['dapr.io/pluggable-components'],
  );
  checkCommand(t, container!.args!);
  t.match(metadata, { labels: { 'cordwood-client': 'true' } }, 'the network policy lets the pod in');
});

t.test('the table has all settings, with their values', async (t) => {
  const text = readDocument(FILE);
  for (const [name, value] of Object.entries(deliverySettings({}))) {
    const [, shown] = new RegExp(`^\\| \`${name}\` \\| \`?([^|\`]+)\`? \\|`, 'm').exec(text) ?? [];
    t.equal(shown?.trim(), value === Infinity ? 'never' : String(value), name);
  }
});
