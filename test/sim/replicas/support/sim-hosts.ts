import type { NodeId } from '../../../../lib/core/types.ts';
import type { OwnHost } from '../../../../lib/node/optional/auto-id/own-address.ts';
import { SimNetwork } from '../../../../lib/testing/cluster/sim-network.ts';
import { SimTransport, type SimTransportDeps } from '../../../../lib/testing/cluster/sim-transport.ts';
import type { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import type { PeerNames } from '../../../../lib/transport/transport.ts';
import { type Address, isLoopback, parseAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';

/** Every host has this address before its real one, as every task on ECS does. */
const LINK_LOCAL = '169.254.172.2';

/** What has a port. */
export interface Listener {
  /** Absent if the port is only reserved. */
  readonly answer?: (request?: IntroduceRequest) => Introduction;
  readonly transport?: AddressedTransport;
}

export class SimHost {
  readonly name: string;
  readonly ip: string;
  /** The installation that it belongs to: the original, or a copy of it. */
  readonly site: string;
  readonly ports: Map<number, Listener> = new Map();
  isCutOff = false;

  constructor(name: string, ip: string, site: string) {
    this.name = name;
    this.ip = ip;
    this.site = site;
  }
}

/** The hosts of all sites, in one network with one name server. */
export class SimHosts {
  readonly transports: Set<AddressedTransport> = new Set();
  readonly #simulation: Simulation;
  /** By name and by IP address. */
  readonly #hosts = new Map<string, SimHost>();
  #count = 0;
  #nextPort = 40_000;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  /** Returns the host that the name server knows as `dnsName`, and makes it if there is none. */
  host(site: string, dnsName: string, hostName: string = dnsName): SimHost {
    const host = this.#hosts.get(dnsName) ?? new SimHost(hostName, `10.0.0.${++this.#count}`, site);
    this.#hosts.set(dnsName, host).set(host.ip, host);
    return host;
  }

  viewOf({ ip, name }: SimHost): OwnHost {
    const lookUp = async (other: string): Promise<string[]> => {
      const found = this.#hosts.get(other);
      if (found === undefined) throw new Error(`no such name: ${other}`);
      return [found.ip];
    };
    return { name, addresses: ['127.0.0.1', LINK_LOCAL, ip], lookUp };
  }

  /** Returns the port. @throws CordwoodError `ADDRESS_IN_USE` */
  listen(host: SimHost, { port: wanted }: Address, listener: Listener): number {
    const port = wanted || this.#nextPort++;
    if (host.ports.has(port)) throw new CordwoodError('ADDRESS_IN_USE', `port ${port} is in use`);
    host.ports.set(port, listener);
    return port;
  }

  /** Returns the host that `from` reaches at an address. Any packet to another site fails the run. */
  route(from: SimHost, { host: name }: Address): SimHost | undefined {
    const to = isLoopback(name) || name === LINK_LOCAL ? from : this.#hosts.get(name);
    if (to !== undefined && to.site !== from.site)
      this.#simulation.fail(new Error(`${from.name} of the ${from.site} dials ${name} of the ${to.site}`));
    return to;
  }
}

export function areConnected(a: SimHost, b: SimHost | undefined): boolean {
  return b !== undefined && (a === b || (!a.isCutOff && !b.isCutOff));
}

interface Route {
  readonly name: string;
  host?: SimHost | undefined;
  /** The process that has answered. Connections stay with it, wherever the name leads later. */
  peer?: AddressedTransport | undefined;
}

/** Where one process finds its peers. `SimTransport` knows only ids, which are not unique among copies and restarts. */
class Routes extends SimNetwork {
  readonly byId: Map<NodeId, Route> = new Map();
  readonly #hosts: SimHosts;
  readonly #host: SimHost;
  readonly #names: PeerNames | undefined;

  constructor({ conditions, events, random }: Simulation, hosts: SimHosts, host: SimHost, names?: PeerNames) {
    super(events, random, conditions);
    this.#hosts = hosts;
    this.#host = host;
    this.#names = names;
  }

  peer(id: NodeId): AddressedTransport | undefined {
    const route = this.byId.get(id);
    if (route === undefined || (route.peer !== undefined && this.#hosts.transports.has(route.peer)))
      return route?.peer;
    const address = this.#names?.locate(route.name) ?? parseAddress(route.name);
    route.host = this.#hosts.route(this.#host, address);
    const found = route.host?.ports.get(address.port)?.transport;
    return (route.peer = found?.id === id ? found : undefined);
  }

  override reaches(from: NodeId, to: NodeId): boolean {
    const route = this.byId.get(from) ?? this.byId.get(to);
    // The first attempt finds out where the name leads.
    return route?.host === undefined || areConnected(this.#host, route.host);
  }
}

type TransportParts = Omit<SimTransportDeps, 'network' | 'listener'>;

/** The simulator's transport, between processes that find each other by their addresses. */
export class AddressedTransport extends SimTransport {
  /** Frees the port. */
  onClose: () => void = () => undefined;
  readonly #routes: Routes;
  readonly #hosts: SimHosts;

  constructor(
    parts: TransportParts,
    where: { simulation: Simulation; hosts: SimHosts; host: SimHost; names: PeerNames | undefined },
  ) {
    const routes = new Routes(where.simulation, where.hosts, where.host, where.names);
    super({ ...parts, network: routes, listener: (id) => routes.peer(id) });
    this.#routes = routes;
    this.#hosts = where.hosts;
    where.hosts.transports.add(this);
  }

  override setPeers(members: Parameters<SimTransport['setPeers']>[0]): void {
    const { byId } = this.#routes;
    for (const [id, { name }] of byId) {
      const address = members.find((member) => member.id === id)?.peerAddress;
      if (address === name) continue;
      this.hungUp(id);
      byId.delete(id);
      if (address === undefined) this.#hangUp(id);
    }
    for (const { id, peerAddress } of members) if (!byId.has(id)) byId.set(id, { name: peerAddress });
    super.setPeers(members);
  }

  override close(): Promise<void> {
    this.onClose();
    this.#hangUp();
    this.#hosts.transports.delete(this);
    return super.close();
  }

  /** Ends the connections that the node `id`, or any node, has made to this one. */
  #hangUp(id?: NodeId): void {
    for (const other of this.#hosts.transports)
      if ((id ?? other.id) === other.id && other.#routes.byId.get(this.id)?.peer === this)
        other.hungUp(this.id);
  }
}
