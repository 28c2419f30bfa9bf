import t from '../support/tap.ts';
import { changeTlsAndBack } from './support/peer-tls.ts';

t.test('5 nodes change to required TLS and back while they serve', (t) => changeTlsAndBack(t, 5));
