import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { readDocument, section } from '../../docs/support/fences.ts';
import { root } from '../../support/root.ts';

/** A container of a manifest: the name by which the others know it, and its variables. */
export interface Service {
  readonly name: string;
  readonly env: Readonly<Record<string, string>>;
  /** A directory that is mounted as `/etc/cordwood`. */
  readonly secrets?: string | undefined;
}

interface FromField {
  readonly fieldRef: { readonly fieldPath: 'metadata.name' | 'metadata.namespace' };
}

const read = (file: string): unknown =>
  parse(readFileSync(path.join(root, 'deploy', file), 'utf8'), { merge: true });

/** The containers of `deploy/compose.yaml`. */
export function composeServices(): Service[] {
  const { services } = read('compose.yaml') as {
    services: Record<string, { environment: Record<string, string> }>;
  };
  return Object.entries(services).map(([name, { environment }]) => ({ name, env: environment }));
}

/** The first `count` pods of `deploy/kubernetes/statefulset.yaml`, with the variables that Kubernetes gives them. */
export function pods(count: number, secrets: string): Service[] {
  const { metadata, spec } = read('kubernetes/statefulset.yaml') as {
    metadata: { name: string };
    spec: {
      serviceName: string;
      ordinals: { start: number };
      template: {
        spec: { containers: [{ env: { name: string; value?: string; valueFrom?: FromField }[] }] };
      };
    };
  };
  return Array.from({ length: count }, (_, i) => {
    const pod = `${metadata.name}-${spec.ordinals.start + i}`;
    const env: Record<string, string> = {};
    const fields = { 'metadata.name': pod, 'metadata.namespace': 'default' };
    for (const { name, value, valueFrom } of spec.template.spec.containers[0].env)
      env[name] =
        value?.replace(/\$\((\w+)\)/g, (_, other: string) => env[other]!) ??
        fields[valueFrom!.fieldRef.fieldPath];
    return { name: `${pod}.${spec.serviceName}`, env, secrets };
  });
}

/** Creates the secrets as docs/deploy.md says, in a new directory. Returns the directory that has them as a pod sees them. */
export function makeSecrets(place: string, user: string): string {
  const secrets = path.join(place, 'mounted');
  mkdirSync(secrets, { recursive: true });
  const command = `cordwood() { '${process.execPath}' '${path.join(root, 'dist/bin/cordwood.js')}' "$@"; }`;
  const { code } = section('docs/deploy.md', 'Kubernetes').blocks[0]!;
  execFileSync('sh', ['-ec', `${command}\n${code}`], { cwd: place });
  const created = /^kubectl create secret generic cordwood-(\w+) (--from-file=.*)$/gm;
  for (const [, name, options] of readDocument('docs/deploy.md').matchAll(created)) {
    mkdirSync(path.join(secrets, name!));
    for (const file of options!.replaceAll('--from-file=', '').split(' '))
      copyFileSync(path.join(place, file), path.join(secrets, name!, path.basename(file)));
  }
  execFileSync('chown', ['-R', user, secrets]);
  return secrets;
}
