// @shares-process
import t from '../../support/tap.ts';
import { Initialisations } from '../../../lib/extensions/dapr/stores.ts';

t.test('a new connection continues the one that has ended, and never guesses between apps', async (t) => {
  const known = new Initialisations();
  const [shop, mail, shopAgain] = [{}, {}, {}];
  t.strictSame(known.of(shop, 'pubsub'), {});
  known.add(shop, 'pubsub', { consumerID: 'shop' });
  known.add(mail, 'pubsub', { consumerID: 'mail' });
  known.closed(shop);
  t.strictSame(known.of(shopAgain, 'pubsub'), { consumerID: 'shop' });
  t.strictSame(known.of(mail, 'pubsub'), { consumerID: 'mail' });
  known.closed(mail);
  known.closed(shopAgain);
  t.throws(() => known.of({}, 'pubsub'), /several apps use this socket/);
});
