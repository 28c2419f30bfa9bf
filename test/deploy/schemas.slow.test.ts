// @shares-process
// The manifests are what Kubernetes and Compose understand. Packages know the fields of both, so no network is needed.
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { parse, parseAllDocuments } from 'yaml';
import { root } from '../support/root.ts';
import { composeFaults, misfits, type Resource, typed } from './support/schemas.ts';

const DEPLOY = path.join(root, 'deploy');
const read = (file: string): string => readFileSync(path.join(DEPLOY, file), 'utf8');

const files = readdirSync(path.join(DEPLOY, 'kubernetes')).filter((file) => file !== 'kustomization.yaml');
const resources = files.flatMap((file) =>
  parseAllDocuments(read(`kubernetes/${file}`)).map((document) => document.toJS() as Resource),
);

t.test('kubernetes: every field exists, and none is missing', async (t) => {
  t.ok(resources.length >= 6);
  t.strictSame(misfits(resources.map(typed)), []);
});

t.test('compose: the file is valid', async (t) => {
  // The schema is older than this field.
  const { name, ...file } = parse(read('compose.yaml'), { merge: true }) as { name: string };
  t.equal(name, 'cordwood');
  t.strictSame(composeFaults(file), []);
});

t.test('a misspelt field is noticed', async (t) => {
  const service = { apiVersion: 'v1', kind: 'Service', spec: { selectors: {} } };
  t.match(misfits([typed(service)]), [/selectors/]);
  const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', spec: { selector: [] } };
  t.match(misfits([typed(budget)]), [/LabelSelector/]);
  t.match(composeFaults({ services: { one: { imagee: 'x' } } }), [/imagee/]);
});
