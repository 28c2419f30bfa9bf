// Real sockets read a leader's slabs long after the send. Whatever becomes of a connection, only right bytes may arrive.
import t, { type Test } from '../../support/tap.ts';
import type { ClusterClock } from '../../../lib/node/0-base/clock/cluster-clock.ts';
import type { Batch } from '../../../lib/node/2-batch-writes/batcher.ts';
import { RecordBuffer } from '../../../lib/node/2-batch-writes/record-buffer.ts';
import type { PeerTlsOptions } from '../../../lib/transport/tls/peer-tls.ts';
import { Lane, RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { recordBytes } from '../../../protocol/record.ts';
import { narrowLink } from '../../support/narrow-link.ts';
import { until } from '../../support/until.ts';
import { TestAuthority } from '../../transport/support/peer-certificates.ts';
import { frame, start } from '../../transport/support/transport-pair.ts';

const BODY_BYTES = 1_500_000;
const OVERWRITTEN = 0xc1;
const PEER_HEADER = 16;
const authority = new TestAuthority();

function tlsOf(id: number): PeerTlsOptions {
  return { ...authority.options(authority.node(id)), mode: 'require', loopback: true };
}

/** A leader whose only follower receives nothing until `open` is called. */
async function stuckLeader(t: Test, hasTls: boolean) {
  const [one, two] = [
    await start(t, 1, hasTls ? { tls: tlsOf(1) } : {}),
    await start(t, 2, hasTls ? { tls: tlsOf(2) } : {}),
  ];
  const { transport } = one;
  const link = await narrowLink(t, two.transport.port, 1e10);
  const members = [one.member, { id: 2, peerAddress: link.address }];
  const connections = (): number => one.events.of('up').filter(({ lane }) => lane === Lane.data).length;
  transport.setPeers(members);
  two.transport.setPeers(members);
  await one.events.until(() => connections() === 1);
  link.up.maxBytes = link.up.bytes;

  const records = new RecordBuffer(1, { stamp: () => 0 } as unknown as ClusterClock);
  const slabs = new Set<unknown>();
  const frames = new Map<string, Uint8Array>();
  let index = 0;
  /** Adds a record that is filled with one letter, and returns its body. */
  const write = (letter: string, isSent: boolean): Buffer => {
    const slab = records.batchArena.reserve(recordBytes(BODY_BYTES));
    const offset = slab.used;
    slab.used += recordBytes(BODY_BYTES);
    slabs.add(slab);
    const body = slab.bytes.subarray(offset + RECORD_HEADER_BYTES).subarray(0, BODY_BYTES);
    records.seal({ slab, offset, bodyBytes: body.fill(letter).length } as Batch, ++index, 1);
    if (isSent) {
      if (!frames.has(letter)) frames.set(letter, frame(letter.repeat(BODY_BYTES)).subarray(0, PEER_HEADER));
      records.cache.send(2, index, index, () =>
        transport.send(2, Lane.data, [frames.get(letter)!, body]) ? transport.totalBytes(2, Lane.data) : null,
      );
      transport.flush();
    }
    records.evict(index);
    records.recycle(transport);
    return body;
  };
  const held: Buffer[] = [];
  while (transport.queuedBytes(2, Lane.data) < 3 * BODY_BYTES) held.push(write('a', true));
  const pass = (): void => {
    for (let n = 0; n < 40; n++) write('x', false);
  };
  return {
    ...{ transport, members, held, slabs, write, pass, connections },
    open: () => (link.up.maxBytes = Infinity),
    isReleased: (body: Buffer): boolean => (records.recycle(transport), body[0] === OVERWRITTEN),
    /** The letters of each frame that has arrived. */
    arrived: (): string[] =>
      two.events
        .of('frame')
        .map(({ detail }) => (detail === detail![0]!.repeat(BODY_BYTES) ? detail[0]! : 'mixed')),
  };
}

for (const hasTls of [false, true]) {
  const kind = hasTls ? 'TLS' : 'TCP';

  t.test(`a stuck ${kind} connection keeps its own slabs, and no others`, async (t) => {
    const leader = await stuckLeader(t, hasTls);
    const { held } = leader;
    leader.pass();
    t.ok(leader.slabs.size <= held.length + 4, `${leader.slabs.size} slabs for ${held.length} sent records`);
    leader.open();
    await until('all frames', () => leader.arrived().length === held.length);
    t.strictSame([...new Set(leader.arrived())], ['a']);
    await until('the last slab', () => leader.isReleased(held.at(-1)!));
  });

  t.test(`a ${kind} connection that is replaced releases its slabs`, async (t) => {
    const leader = await stuckLeader(t, hasTls);
    leader.pass();
    t.notOk(leader.isReleased(leader.held.at(-1)!));
    leader.transport.renew(2, Lane.data);
    t.ok(leader.isReleased(leader.held.at(-1)!));
    leader.pass();
    leader.open();
    await until('a new connection', () => leader.connections() === 2);
    for (let n = 0; n < 8; n++) leader.write('b', true);
    leader.pass();
    await until('all new frames', () => leader.arrived().filter((letter) => letter === 'b').length === 8);
    t.match(leader.arrived().join(''), /^a*b{8}$/);
  });

  t.test(`the ${kind} connection of a removed member keeps its slabs while it closes`, async (t) => {
    const leader = await stuckLeader(t, hasTls);
    leader.transport.setPeers(leader.members.slice(0, 1));
    leader.pass();
    t.equal(leader.held.at(-1)!.toString('latin1', 0, 1), 'a');
    leader.open();
    leader.transport.setPeers(leader.members);
    await until('a new connection', () => leader.connections() === 2);
    for (let n = 0; n < 8; n++) leader.write('b', true);
    leader.pass();
    await until('all new frames', () => leader.arrived().filter((letter) => letter === 'b').length === 8);
    t.match(leader.arrived().join(''), /^a*b{8}$/);
  });
}
