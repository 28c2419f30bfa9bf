import type { Test } from 'tap';
import { modulePath } from '../../support/module-path.ts';
import { type NamedHosts, onHosts, type Server } from './named-hosts.ts';
import type { Told } from './stranger-process.ts';

/** Runs a program on a host that has no credentials against both ports of the nodes, and returns what it was told. */
export async function askAsStranger(
  hosts: NamedHosts,
  cluster: string,
  servers: readonly Server[],
): Promise<Told[]> {
  const program = onHosts(modulePath('test/docs/support/stranger-process.ts'));
  const at = (port: number): string => servers.map((server) => `${server}.example:${port}`).join(' ');
  const script = `exec node ${program} ${cluster} ${at(12380)} -- ${at(12379)}`;
  const { code, stdout, stderr } = await hosts.run('stranger', script);
  if (code !== 0) throw new Error(stderr);
  return JSON.parse(stdout) as Told[];
}

/** @param secrets matches the names of the cluster, its users and its data */
export function checkNothingTold(t: Test, told: readonly Told[], secrets: RegExp): void {
  for (const { port, isEncrypted, said, answer } of told) {
    const what = `${said} on the ${port} port, ${isEncrypted ? 'encrypted' : 'plain'}`;
    t.notMatch(answer, secrets, what);
    if (port === 'client' && isEncrypted && said === 'the binary protocol') {
      // A client needs the id of the cluster and the number of the node before it can log in.
      t.match(answer, /clusterId.*nodeId.*leader\xc0.*auth\xa8required/s, what);
      t.notMatch(answer, /10\.77\.0|\.example/, what);
      continue;
    }
    t.notMatch(answer, /leader|term=|(10\.77\.0\.\d+|\.example):12379/, what);
    const path = /^GET (.*)/.exec(said)?.[1];
    if (path === undefined || port !== 'client') continue;
    const status = Number(answer.slice('HTTP/1.1 '.length).slice(0, 3));
    const isHealth = path === '/healthz' || path === '/readyz';
    if (isHealth) t.match(answer, /\r\n\r\n(ok|ready)\n$/, what);
    else if (!isEncrypted) t.equal(status, 400, what);
    else if (path.startsWith('/v1/') || path === '/metrics') t.equal(status, 401, what);
  }
}
