// @shares-process
import { decode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { ClaimOwner } from '../../../../lib/data/locks/client/lock-codec.ts';
import { type Runtime, systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';

t.test('every claim has a different owner without special characters', async (t) => {
  const runtimes: Runtime[] = [{ ...systemRuntime }, { ...systemRuntime }];
  const seen = new Set<unknown>();
  for (let i = 0; i < 1000; i++) {
    const owner = new ClaimOwner(runtimes[i % 2]!);
    const out = new ByteWriter(1);
    owner.write(out);
    const written = decode(out.take());
    t.equal(written, String(owner));
    t.match(written, /^\w{20,31}$/);
    seen.add(written);
  }
  t.equal(seen.size, 1000);
});
