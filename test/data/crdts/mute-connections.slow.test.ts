// @shares-process
import t from '../../support/tap.ts';
import { PeerKind } from '../../../protocol/constants.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

// After a partition, TCP may take minutes to send again, and no heartbeat passes between followers that would show it.
t.test('merged data gets past connections between followers that carry nothing', async (t) => {
  for (let seed = 1; seed <= 3; seed++) {
    const simulation = new SimulatedCluster({ seed, machine: stacksOnly });
    await simulation.run(1000);
    const { leader, nodes, network } = simulation;
    const [from, to] = nodes.filter((node) => node !== leader).map(({ id }) => id) as [number, number];
    // The leader's copy must not help.
    for (const pipe of network.pipes) if (pipe.near === from && pipe.far === to) pipe.mute();
    const transport = leader!.listening!;
    const send = transport.send.bind(transport);
    transport.send = (peer, lane, parts) =>
      parts[0]![4] === PeerKind.mergedChanges || send(peer, lane, parts);

    const counterAt = (id: number) => simulation.clientAt(id).merged.counter('likes');
    void counterAt(from).add(5);
    const counter = counterAt(to);
    let likes = 0;
    const hasArrived = (): boolean => {
      void counter.get().then((value) => (likes = value));
      return likes === 5;
    };
    await t.resolves(simulation.until('the change', hasArrived, 10_000));
  }
});
