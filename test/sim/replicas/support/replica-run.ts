// Runs the real start code, nodes and autopilots of replicas through what platforms and people do to them. After each
// event, all replicas must serve one cluster with all its data, without any help.
import { setImmediate } from 'node:timers/promises';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import { pick } from '../../../../lib/testing/scenario.ts';
import { Fleet } from './fleet.ts';
import { PLATFORMS, Site } from './platforms.ts';
import { SimHosts } from './sim-hosts.ts';
import type { SimProcess } from './sim-process.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

interface FleetEvent {
  /** Whether it can happen now, and leaves a majority's data. Default: always. */
  readonly fits?: (fleet: Fleet) => boolean;
  run(fleet: Fleet): Promise<void>;
}

const hasThreeVoters = ({ replicas, site }: Fleet): boolean =>
  site.listed.length >= 3 && replicas.size >= site.listed.length;

export const EVENTS: Readonly<Record<string, FleetEvent>> = {
  'rolling update': { run: (fleet) => roll(fleet, false) },
  'rolling update with new disks': {
    fits: (fleet) => hasThreeVoters(fleet) && !fleet.platform.isShared,
    run: (fleet) => roll(fleet, true),
  },
  'restart of all': { run: (fleet) => restartAll(fleet, () => undefined) },
  'new processes start before the old ones stop': {
    fits: ({ platform }) => platform.isShared,
    async run(fleet) {
      const { random } = fleet.simulation;
      const replicas = [...fleet.replicas.keys()];
      const old = fleet.dismiss();
      // Hosts that are being drained may be too busy to answer.
      const isFrozen = random.next() < 0.5;
      for (const { spec } of old) spec.host.isCutOff = isFrozen;
      for (const replica of replicas) fleet.start(replica);
      await fleet.simulation.run(random.between(0, 1500));
      await stop(fleet, old);
      for (const { spec } of old) spec.host.isCutOff = false;
    },
  },
  'scale up': {
    fits: ({ replicas }) => replicas.size <= 5,
    async run(fleet) {
      const count = pick(fleet.simulation.random, [2, 3]);
      for (let replica = Math.max(...fleet.replicas.keys()) + 1, i = 0; i < count; i++)
        fleet.start(replica + i);
    },
  },
  'scale down': {
    fits: ({ replicas, site }) => replicas.size > site.listed.length,
    async run(fleet) {
      const { platform, replicas, simulation, site } = fleet;
      const all = [...replicas.keys()];
      const isVoter = (replica: number): boolean =>
        fleet.config.voters.includes(replicas.get(replica)!.node!.id);
      // Where any replica can go, the voters go first, and two replicas may be all that is left.
      const count = platform.isFixed
        ? site.listed.length
        : Math.min(site.listed.length, pick(simulation.random, [2, 3, 5]));
      const order = platform.isFixed ? -1 : 1;
      const leaving = all.sort((a, b) => order * (Number(isVoter(a)) - Number(isVoter(b)))).slice(count);
      const gone = fleet.dismiss(leaving);
      const staying = fleet.processes;
      await fleet.terminate(gone);
      await fleet.check();
      if (!staying.every(({ isAlive }) => isAlive)) throw new Error('an orderly stop has cost the majority');
      const warnings = fleet.processes.flatMap(({ node }) => node!.explain().findings);
      const isAboutLearner = ({ peer, severity }: (typeof warnings)[number]): boolean =>
        severity !== 'info' &&
        gone.some(({ node }) => node!.id === peer && !fleet.config.voters.includes(peer));
      const warning = warnings.find(isAboutLearner);
      if (warning !== undefined)
        throw new Error(`a warning about a replica that was closed: ${warning.message}`);
      for (const replica of site.listed)
        if (replicas.size < site.listed.length && !replicas.has(replica)) fleet.start(replica);
    },
  },
  'scale down to one': {
    fits: ({ platform, replicas }) => platform.isShared && replicas.size > 1,
    async run(fleet) {
      const { random } = fleet.simulation;
      const [stays, last] = pick(random, [...fleet.replicas]);
      const leaving = [...fleet.replicas.keys()].filter((replica) => replica !== stays);
      if (random.next() < 0.5) await fleet.terminate(fleet.dismiss(leaving));
      else for (const replica of leaving) await fleet.terminate(fleet.dismiss([replica]));
      // Otherwise the others come back at any moment, perhaps while their stand-ins run.
      if (random.next() < 0.5) {
        await fleet.simulation.until(
          'a single voter',
          () => last.node![INTERNALS].core.config.voters.length === 1,
          25_000,
        );
        await fleet.check();
      } else await fleet.simulation.run(random.between(1000, 2500));
      if (!last.isAlive) throw new Error('an orderly stop has cost the majority');
      for (const replica of leaving) fleet.start(replica);
    },
  },
  'scale down to one on separate disks': {
    fits: (fleet) => hasThreeVoters(fleet) && !fleet.platform.isShared,
    async run(fleet) {
      const { replicas, simulation, site } = fleet;
      const [stays] = site.listed as [number];
      const leaving = [...replicas.keys()].filter((replica) => replica !== stays);
      const isAdvised = (): boolean =>
        replicas
          .get(stays)!
          .node!.explain()
          .findings.some(({ message }) => message.includes('Scaling down to one'));
      // An operator who has not read the manual is told how to do it.
      if (replicas.size === 3 && simulation.random.next() < 0.5) {
        for (const replica of leaving) await fleet.terminate(fleet.dismiss([replica]));
        await fleet.until('the advice', isAdvised);
        for (const replica of leaving) fleet.start(replica);
        await fleet.check();
      }
      site.listed = [stays];
      await roll(fleet, false);
      await fleet.check();
      // In terminals, any replica may have taken the one address of the list.
      const learners = [...replicas.keys()].filter((replica) => replicas.get(replica) !== fleet.leader);
      await fleet.terminate(fleet.dismiss(learners));
      await fleet.check();
      for (const replica of learners) site.volumes.delete(replica);
    },
  },
  'the voters are killed': {
    fits: ({ platform, replicas, site }) => platform.isShared && replicas.size >= 2 * site.listed.length,
    async run(fleet) {
      const { voters } = fleet.config;
      const voting = [...fleet.replicas].filter(([, { node }]) => voters.includes(node!.id));
      for (const process of fleet.dismiss(voting.map(([replica]) => replica))) process.kill();
    },
  },
  'a host is cut off': {
    async run(fleet) {
      const { host } = pick(fleet.simulation.random, fleet.processes).spec;
      host.isCutOff = true;
      await fleet.simulation.run(fleet.simulation.random.between(0, 6000));
      host.isCutOff = false;
    },
  },
  'all addresses change': {
    fits: ({ platform }) => platform.hasList,
    run: (fleet) => restartAll(fleet, () => (fleet.site.naming += 2)),
  },
  'the first host is replaced by one at the end of the list': {
    fits: (fleet) => hasThreeVoters(fleet) && fleet.platform === PLATFORMS['a person with hosts'],
    async run(fleet) {
      const { site } = fleet;
      const next = Math.max(...fleet.replicas.keys(), ...site.volumes.keys()) + 1;
      fleet.dismiss([site.listed[0]!])[0]!.kill();
      await restartAll(fleet, () => (site.listed = [...site.listed.slice(1), next]));
      fleet.start(next);
    },
  },
  'two more voters': {
    fits: ({ replicas, site }) => site.listed.length < 5 && replicas.size === site.listed.length,
    async run(fleet) {
      const { site } = fleet;
      const next = Math.max(...fleet.replicas.keys(), ...site.listed) + 1;
      site.listed = [...site.listed, next, next + 1];
      const old = [...fleet.replicas.keys()];
      for (const replica of [next, next + 1]) fleet.start(replica);
      await roll(fleet, false, old);
    },
  },
  'a directory is wiped, and its replica starts first': {
    fits: hasThreeVoters,
    async run(fleet) {
      const [first, process] = pick(fleet.simulation.random, [...fleet.replicas]);
      await restartAll(fleet, () => wipe(process), first);
    },
  },
  'a file is damaged': {
    fits: hasThreeVoters,
    async run(fleet) {
      const { random } = fleet.simulation;
      const { directory, spec } = pick(random, fleet.processes);
      await restartAll(fleet, () => {
        directory!.damage = pick(random, ['identity', 'log'] as const);
        if (random.next() < 0.5) spec.volume.list = 'damaged';
      });
    },
  },
  'only the directories are moved to a new volume': {
    async run(fleet) {
      await restartAll(fleet, () => {
        for (const volume of fleet.site.volumes.values()) {
          // As the manual says for numbered nodes: the directory of node N goes to N.
          const directories = [...volume.directories.values()];
          volume.directories.clear();
          for (const directory of directories) volume.directories.set(directory.identity.nodeId, directory);
          volume.notes.clear();
          volume.list = undefined;
        }
      });
    },
  },
  'a copy runs beside the original': {
    async run(fleet) {
      const { platform, simulation, site } = fleet;
      const name = `copy${Math.round(simulation.nowMs)}x`;
      const copy = new Fleet(platform, new Site(site.world, name, site.listed, site.naming + 1));
      for (const [key, volume] of site.volumes) copy.site.volumes.set(key, volume.copy());
      copy.clusterId = fleet.clusterId;
      copy.acknowledged.push(...fleet.acknowledged);
      // Only a majority is restored at first, so the configuration keeps members that only the original has.
      const voters = [...fleet.replicas].filter(([, { node }]) => fleet.config.voters.includes(node!.id));
      const restored = voters
        .slice(Math.floor((fleet.config.voters.length - 1) / 2))
        .map(([replica]) => replica);
      for (const replica of restored) copy.start(replica);
      await copy.check();
      await simulation.run(1500);
      for (const [replica] of voters.filter(([one]) => !restored.includes(one))) {
        if (!platform.isShared) copy.site.volumes.delete(replica);
        copy.start(replica);
      }
      await copy.check();
      for (const process of copy.dismiss()) process.kill();
    },
  },
};

export interface RunOptions {
  /** By default, the seed decides all three. */
  readonly platform?: string;
  readonly voters?: number;
  readonly events?: readonly string[];
  readonly trace?: ((line: string) => void) | undefined;
}

/** Resolves to what has happened. Rejects if the cluster needs help, loses data, begins again or touches another. */
export async function replicaRun(seed: number, options: RunOptions = {}): Promise<string[]> {
  const { trace } = options;
  const simulation = new Simulation({
    seed,
    nodes: 0,
    machine: () => new StackMachine(),
    trace,
    settle: setImmediate,
  });
  const { random } = simulation;
  const platform = options.platform ?? pick(random, Object.keys(PLATFORMS));
  const listed = Array.from({ length: options.voters ?? pick(random, [1, 3, 3, 3, 5]) }, (_, i) => i);
  const site = new Site({ simulation, hosts: new SimHosts(simulation) }, 'original', listed, 0);
  const fleet = new Fleet(PLATFORMS[platform]!, site);
  const happened: string[] = [platform];
  try {
    for (const replica of listed) fleet.start(replica);
    await fleet.check();
    for (let step = 0; step < (options.events?.length ?? 4); step++) {
      const possible = Object.keys(EVENTS).filter((name) => EVENTS[name]!.fits?.(fleet) ?? true);
      const name = options.events?.[step] ?? pick(random, possible);
      happened.push(name);
      simulation.trace(`=== ${name}`);
      await EVENTS[name]!.run(fleet);
      await fleet.check();
    }
  } catch (cause) {
    throw new Error(`${happened.join('; ')}: ${(cause as Error).message}`, { cause });
  }
  return happened;
}

/** Replaces one process after the other, each as soon as the one before is ready. */
async function roll(
  fleet: Fleet,
  wipes: boolean,
  replicas: readonly number[] = [...fleet.replicas.keys()],
): Promise<void> {
  const { update } = fleet.platform;
  for (const replica of replicas) {
    const [old] = fleet.dismiss([replica]);
    if (update === 'stop first') await fleet.terminate([old!]);
    if (wipes) old!.spec.volume.directories.clear();
    fleet.start(replica);
    if (update === 'surge') await fleet.untilReady(replica);
    if (update === 'reload') await fleet.simulation.run(300);
    if (update !== 'stop first') await fleet.terminate([old!]);
    await fleet.untilReady(replica);
  }
}

/** Stops all replicas, and starts them in any order after `meanwhile`. `first` gets a head start. */
async function restartAll(fleet: Fleet, meanwhile: () => unknown, first?: number): Promise<void> {
  const { random } = fleet.simulation;
  const order = [...fleet.replicas.keys()].map((replica) => ({
    replica,
    at: replica === first ? -1 : random.next(),
  }));
  await stop(fleet, fleet.dismiss());
  meanwhile();
  for (const { replica } of order.sort((a, b) => a.at - b.at)) {
    fleet.start(replica);
    await fleet.simulation.run(replica === first ? 500 : pick(random, [0, 0, 20, 300]));
  }
}

async function stop(fleet: Fleet, processes: readonly SimProcess[]): Promise<void> {
  if (fleet.simulation.random.next() < 0.5) await fleet.terminate(processes);
  else for (const process of processes) process.kill();
}

function wipe({ directory, spec: { volume } }: SimProcess): void {
  for (const [slot, one] of volume.directories) if (one === directory) volume.directories.delete(slot);
}
