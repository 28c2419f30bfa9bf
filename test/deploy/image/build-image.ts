import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { root } from '../../support/root.ts';

/** What an image says about the containers that run it. */
export interface ImageConfig {
  readonly User: string;
  readonly Env: readonly string[];
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly Volumes: Readonly<Record<string, object>>;
  readonly ExposedPorts: Readonly<Record<string, object>>;
}

export interface Image {
  readonly config: ImageConfig;
  /** Directory with its files. */
  readonly files: string;
}

const BASE = 'localhost/cordwood-base';

/**
 * Builds `deploy/Dockerfile` with buildah below `place`, as the manual says: the package is packed first. No registry of
 * images is needed, because the base is made of the programs of this machine.
 */
export function buildImage(place: string): Image {
  const buildah = (...args: string[]): string => {
    const storage = ['--root', `${place}/storage`, '--runroot', `${place}/run`, '--storage-driver', 'vfs'];
    return run('buildah', [...storage, ...args]).trim();
  };
  const base = buildah('from', 'scratch');
  buildah('copy', '--quiet', base, makeBase(`${place}/base`), '/');
  for (const variable of baseEnvironment()) buildah('config', '--env', variable, base);
  buildah('commit', '--quiet', '--rm', base, BASE);

  const context = `${place}/context`;
  mkdirSync(context);
  run('npm', ['pack', '--ignore-scripts', '--pack-destination', context]);
  const registry = run('npm', ['config', 'get', 'registry']).trim();
  const image = 'localhost/cordwood';
  buildah(
    ...['build', '--isolation', 'chroot', '--file', path.join(root, 'deploy/Dockerfile'), '--tag', image],
    ...['--build-arg', `BASE=${BASE}`, '--build-arg', `NPM_CONFIG_REGISTRY=${registry}`, context],
  );
  const container = buildah('from', image);
  const { OCIv1 } = JSON.parse(buildah('inspect', '--type', 'image', image)) as {
    OCIv1: { config: ImageConfig };
  };
  return { config: OCIv1.config, files: buildah('mount', container) };
}

function run(program: string, args: readonly string[]): string {
  return execFileSync(program, args, { cwd: root, encoding: 'utf8', maxBuffer: 1 << 26 });
}

/** Copies Node, npm, a shell and their libraries. */
function makeBase(directory: string): string {
  for (const name of ['usr/bin', 'usr/lib', 'bin', 'dev', 'etc', 'proc', 'root', 'tmp'])
    mkdirSync(`${directory}/${name}`, { recursive: true });
  for (const name of ['hosts', 'resolv.conf']) writeFileSync(`${directory}/etc/${name}`, '');
  for (const program of [process.execPath, '/bin/sh', '/bin/mkdir', '/usr/bin/env']) {
    const file = realpathSync(program);
    copyFileSync(file, `${directory}/usr/bin/${path.basename(program)}`);
    for (const [library] of run('ldd', [file]).matchAll(/\/\S+/g)) {
      // Some builds of Node find their libraries relative to the program, which has moved.
      const isRelative = path.resolve(library, '..') === path.resolve(file, '../../lib');
      const copy = `${directory}${isRelative ? `/usr/lib/${path.basename(library)}` : library}`;
      mkdirSync(path.dirname(copy), { recursive: true });
      copyFileSync(library, copy);
    }
  }
  symlinkSync('../usr/bin/sh', `${directory}/bin/sh`);
  const npm = realpathSync(run('sh', ['-c', 'command -v npm']).trim());
  cpSync(path.dirname(path.dirname(npm)), `${directory}/usr/lib/npm`, { recursive: true });
  symlinkSync('../lib/npm/bin/npm-cli.js', `${directory}/usr/bin/npm`);
  const authorities = process.env['NODE_EXTRA_CA_CERTS'];
  if (authorities !== undefined && existsSync(authorities))
    writeFileSync(`${directory}/etc/authorities.pem`, readFileSync(authorities));
  return directory;
}

function baseEnvironment(): string[] {
  const authorities =
    process.env['NODE_EXTRA_CA_CERTS'] === undefined ? [] : ['NODE_EXTRA_CA_CERTS=/etc/authorities.pem'];
  return ['PATH=/usr/bin:/bin', ...authorities];
}
