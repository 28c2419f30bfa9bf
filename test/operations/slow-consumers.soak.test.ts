// The crowds whose replies carry removed values. Like redis-crowds.soak.test.ts, this file runs alone.
import { HAS_SMALL_SEND_BUFFERS } from './support/small-send-buffers.ts';
import t from '../support/tap.ts';
import { checkCrowd, type CrowdOptions, CROWDS, SKIP } from './support/crowds.ts';

t.setTimeout(3_600_000);

const skip = SKIP || (!HAS_SMALL_SEND_BUFFERS && 'this needs a network namespace, and the program ip');

for (const [name, crowd] of Object.entries(CROWDS).filter(([, { consumes }]) => consumes === true))
  for (const protocol of crowd.protocols!) {
    const variants: Record<string, CrowdOptions> = { '': {}, ', TLS': { hasTls: true } };
    if (protocol === 'RESP') variants[', written before it is read'] = { writesFirst: true };
    for (const [variant, options] of Object.entries(variants))
      t.test(`${crowd.callers} ${name}, ${protocol}${variant}`, { skip }, (t) =>
        checkCrowd(t, crowd, protocol, options),
      );
  }
