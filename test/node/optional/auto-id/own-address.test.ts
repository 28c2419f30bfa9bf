// @shares-process
import t from '../../../support/tap.ts';
import {
  findOwnAddress,
  findReplicaAddresses,
  outerAddress,
  type OwnHost,
} from '../../../../lib/node/optional/auto-id/own-address.ts';

const list = ['node1:1', 'node2:1', '10.0.0.3:1'];

function machine(
  names: Readonly<Record<string, string>>,
  ...addresses: string[]
): Parameters<typeof findOwnAddress>[1] {
  const lookUp = (name: string): Promise<string[]> =>
    names[name] === undefined ? Promise.reject(new Error(`who is ${name}?`)) : Promise.resolve([names[name]]);
  return { lookUp, addresses };
}

t.test('the address of this machine is found, by name or by number', async (t) => {
  const names = { node1: '10.0.0.1', node2: '10.0.0.2' };
  t.strictSame(await findOwnAddress(list, machine(names, '127.0.0.1', '10.0.0.2')), { address: 'node2:1' });
  t.strictSame(await findOwnAddress(list, machine(names, '10.0.0.3')), { address: '10.0.0.3:1' });
  const debian = { ...names, node1: '127.0.1.1' };
  t.strictSame(await findOwnAddress(list, machine(debian, '10.0.0.1')), { address: 'node1:1' });
});

t.test('a name that is not known yet may become known', async (t) => {
  const own = await findOwnAddress(list, machine({ node1: '10.0.0.1' }, '10.0.0.2'));
  t.match(own, /^waiting .*: who is node2\?$/);
  t.strictSame(await findOwnAddress(list, machine({ node1: '10.0.0.1' }, '10.0.0.1')), {
    address: 'node1:1',
  });
});

t.test('if the own address is ambiguous, the error explains how to set it', async (t) => {
  const one = ['127.0.0.1:1', '127.0.0.1:2'];
  await t.rejects(findOwnAddress(one, machine({})), {
    code: 'BAD_OPTION',
    message: /both on this host.*--peer-address/,
  });
  t.match(await findOwnAddress(['10.0.0.1:1'], machine({}, '10.0.0.9')), /^waiting .*--peer-address/);
});

t.test('the addresses of replicas', async (t) => {
  const pods = [0, 1, 2].map((n) => `app-${n}.app:7301`);
  const pod = (name: string): OwnHost => ({
    name,
    addresses: ['10.0.0.9'],
    lookUp: () => Promise.reject(new Error('not known yet')),
  });
  t.strictSame(await findReplicaAddresses(pods, pod('app-1')), ['app-1.app:7301'], 'without a name server');
  t.strictSame(await findReplicaAddresses(pods, pod('app-12')), ['app-12.app:7301'], 'a pod beyond the list');
  t.match(
    await findReplicaAddresses(pods, pod('web-1')),
    /set peerAddress \(--peer-address\); not known yet/,
  );
  const here = ['127.0.0.1:7301', '10.0.0.9:7302'];
  t.strictSame(await findReplicaAddresses([...here, '10.0.0.8:7301'], pod('127')), here);
});

t.test('hosts whose names begin alike are different hosts', async (t) => {
  const regions = ['db.eu:1', 'db.us:1', 'db-1.asia:1'];
  const names = { 'db.eu': '10.0.0.1', 'db.us': '10.0.0.2' };
  const host = (name: string, address: string): OwnHost => ({ ...machine(names, address), name });
  t.strictSame(await findReplicaAddresses(regions, host('db.us', '10.0.0.9')), ['db.us:1']);
  t.strictSame(await findReplicaAddresses(regions, host('db.us.example.com', '10.0.0.9')), ['db.us:1']);
  t.strictSame(
    await findReplicaAddresses(regions, host('db', '10.0.0.1')),
    ['db.eu:1'],
    'by the name server',
  );
  t.match(await findReplicaAddresses(regions, host('db', '10.0.0.9')), /set peerAddress/);
  t.match(await findReplicaAddresses(['db-1.asia:1'], host('db-1.africa', '10.0.0.9')), /set peerAddress/);
});

t.test('a process that listens on all addresses announces one that others can reach', async (t) => {
  const outer = (all: string, ...addresses: string[]): string =>
    outerAddress(all, machine({}, '127.0.0.1', '::1', ...addresses));
  t.equal(outer('0.0.0.0', '169.254.172.2', 'fd00::1', '10.0.193.7'), '10.0.193.7');
  t.equal(outer('::', '169.254.172.2', 'fe80::1', 'fd00::1'), 'fd00::1');
  t.equal(outer('0.0.0.0', '169.254.7.1'), '169.254.7.1', 'if there is no other');
  t.equal(outer('0.0.0.0'), '127.0.0.1');
});
