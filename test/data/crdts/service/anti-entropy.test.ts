// @shares-process
import t from '../../../support/tap.ts';
import { AntiEntropy, type AntiEntropyDeps } from '../../../../lib/data/crdts/service/anti-entropy.ts';
import { emptyCrdts, type StoredCrdts } from '../../../../lib/data/crdts/service/crdt-files.ts';
import { MergedKind } from '../../../../lib/data/crdts/operations.ts';
import { encodeDrop, replicaId } from '../../../../lib/data/crdts/state/index.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { PeerKind } from '../../../../protocol/constants.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';

/** One of two nodes, whose frames and timers wait for the test. */
function nodeOf(id: number) {
  const peer = 3 - id;
  const sent: Uint8Array[] = [];
  const timers: (() => void)[] = [];
  const ignore = (): void => undefined;
  const deps = {
    id,
    core: { config: { members: [{ id }, { id: peer }] } },
    connected: new Set([peer]),
    runtime: {
      now: () => 0,
      timer: (_ms: number, run: () => void) => {
        timers.push(run);
        return ignore;
      },
    },
    transport: {
      // Probes test the connection, and say nothing about the data.
      send: (_to: number, _lane: number, parts: Uint8Array[]) => {
        const frame = Buffer.concat(parts);
        return peerFrameKind(frame, 0) !== PeerKind.mergedProbe && sent.push(frame) > 0;
      },
      flush: ignore,
    },
  } as unknown as AntiEntropyDeps;
  const batch = { changes: new ByteWriter(64), madeHere: ignore };
  const journal = { batch, hear: ignore, synced: () => Promise.resolve() };
  const stored = { ...emptyCrdts(replicaId(id, new Uint8Array(12))), journal } as unknown as StoredCrdts;
  return { id, peer, sent, timers, data: stored.data, sync: new AntiEntropy(deps, stored, ignore) };
}

for (const ahead of [1, 2])
  t.test(`both nodes learn that they are equal and fall silent: node ${ahead} was ahead`, async (t) => {
    // Each bit stands for one of the first frames, and says whether it is lost.
    for (let losses = 0; losses < 64; losses++) {
      const nodes = [nodeOf(1), nodeOf(2)];
      let frames = 0;
      const deliver = async (): Promise<void> => {
        for (let hop = 0; hop < 10; hop++) {
          await Promise.resolve();
          for (const { id, peer, sent } of nodes)
            for (const frame of sent.splice(0))
              if (((losses >> frames++) & 1) === 0)
                nodes[peer - 1]!.sync.handle(id, peerFrameKind(frame, 0), frame, 0, frame.length);
        }
      };
      nodes[ahead - 1]!.data.decide(1, encodeDrop(MergedKind.counter, 'likes'));
      for (const { sync, peer } of nodes) sync.reached(peer);
      await deliver();
      let before = 0;
      for (let round = 0; round < 10; round++) {
        before = frames;
        for (const { timers } of nodes) {
          for (const run of timers.splice(0)) run();
          await deliver();
        }
      }
      t.strictSame(
        [...nodes.map(({ sync, peer }) => sync.isEqual(peer)), frames - before],
        [true, true, 0],
        `losses ${losses}`,
      );
    }
  });
