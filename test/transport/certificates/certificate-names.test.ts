// @shares-process
import t from '../../support/tap.ts';
import { certificateNames } from '../../../lib/transport/certificates/certificate-names.ts';

t.test('the hosts, node and user in a certificate are recognised', async (t) => {
  t.strictSame(certificateNames('DNS:db1.example, IP Address:10.0.0.1, URI:cordwood://shop/node/12'), {
    hosts: ['db1.example', '10.0.0.1'],
    cluster: 'shop',
    nodeId: 12,
    user: null,
  });
  t.match(certificateNames('URI:cordwood://shop/user/ci'), { cluster: 'shop', user: 'ci', nodeId: null });
  t.strictSame(certificateNames(undefined), { hosts: [], cluster: null, nodeId: null, user: null });
});

t.test('a part of one name is not mistaken for another name', async (t) => {
  for (const names of [
    'email:"x@example, URI:cordwood://shop/node/1"',
    'DNS:"a, URI:cordwood://shop/node/1"',
    'URI:"https://example/, URI:cordwood://shop/node/1"',
    'URI:https://example/cordwood://shop/node/1',
    'URI:cordwood://shop/node/0',
    'URI:cordwood://shop/node/1/2',
    'URI:cordwood://a/b/node/1',
    'othername:"\\"a, URI:cordwood://shop/node/1"',
  ])
    t.match(certificateNames(names), { cluster: null, nodeId: null, user: null }, names);
});

t.test('an IP address of the wrong length is no host', async (t) => {
  // As Node writes an address with a network mask, which belongs in the constraints of an authority.
  t.strictSame(certificateNames('IP Address:<invalid length=8>, DNS:db1.example').hosts, ['db1.example']);
});
