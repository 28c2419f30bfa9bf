import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { until } from '../../support/until.ts';
import { installed, PeerProcess } from '../peer-process.ts';

/** Debian keeps the programs of the server off the PATH. */
const DEBIAN = '/usr/lib/postgresql';
const START_MS = 60_000;

export interface Postgres {
  readonly url: string;
  /** That of the process which starts the others. */
  readonly pid: number;
  stop(): Promise<void>;
}

/** Starts a PostgreSQL with its default settings, which sync each commit. Returns null if it is not installed. */
export async function startPostgres(directory: string): Promise<Postgres | null> {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort() : [];
  const initdb =
    versions.length > 0 ? path.join(DEBIAN, versions.at(-1)!, 'bin/initdb') : installed('initdb');
  if (initdb === null || !existsSync(initdb)) return null;
  mkdirSync(directory, { recursive: true });
  // It refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) {
    chmodSync(path.dirname(directory), 0o755);
    chmodSync(directory, 0o777);
  }
  const command = (program: string, ...args: string[]): [string, string[]] => {
    const file = path.join(path.dirname(initdb), program);
    return isRoot
      ? ['setpriv', ['--reuid=65534', '--regid=65534', '--clear-groups', file, ...args]]
      : [file, args];
  };
  const data = path.join(directory, 'data');
  const made = spawnSync(...command('initdb', '-D', data, '-U', 'bench', '-A', 'trust'), { cwd: directory });
  if (made.status !== 0) throw new Error(`initdb failed: ${String(made.error ?? made.stderr)}`);
  const port = String((await freePorts(1))[0]);
  const server = new PeerProcess(
    ...command('postgres', '-D', data, '-h', '127.0.0.1', '-p', port, '-k', ''),
    directory,
  );
  const isReady = async (): Promise<true | undefined> =>
    spawnSync(...command('pg_isready', '-h', '127.0.0.1', '-p', port, '-U', 'bench')).status === 0 ||
    undefined;
  await until(isReady, START_MS, 'PostgreSQL does not start');
  return {
    url: `postgres://bench@127.0.0.1:${port}/postgres`,
    pid: server.pid,
    stop: () => server.terminate(),
  };
}
