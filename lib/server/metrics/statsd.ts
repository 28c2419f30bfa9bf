import { createSocket, type Socket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { performance } from 'node:perf_hooks';
import { clearInterval, clearTimeout, setInterval, setTimeout } from 'node:timers';
import { parseAddress } from '../../../protocol/address.ts';
import { messageOf } from '../../../protocol/errors.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { info } from '../../util/finding.ts';
import { isolated } from '../../util/listeners.ts';
import type { Logger } from '../../util/logger.ts';
import { describeServer, describeMachine, describeNode } from './describe-metrics.ts';
import type { ServerCounts } from './server-counts.ts';
import { type LineFormat, StatsdLines, StatsdTotals } from './statsd-lines.ts';
import { STATSD_PORT, type StatsdSettings } from './statsd-settings.ts';
import { absentWork, describeWork } from './describe-work.ts';
import { workMonitorOf } from '../../work-health/work-monitor.ts';

const INTERVAL_MS = 10_000;
/** The daemon's host name is looked up again after this time, and not for each datagram. */
const RESOLVE_EVERY_MS = 60_000;
const CLOSE_MS = 1_000;

export interface StatsdSource {
  readonly node: Requests;
  readonly server: ServerCounts;
  readonly logger?: Logger | undefined;
}

/** Sends the metrics of a node and its server to a StatsD daemon, at regular intervals and once more at the end. */
export class Statsd {
  readonly #source: StatsdSource;
  readonly #settings: StatsdSettings;
  readonly #format: LineFormat;
  readonly #totals = new StatsdTotals();
  readonly #timer: NodeJS.Timeout;
  readonly #stopFindings: () => void;
  #socket: Socket | null = null;
  /** The address that `#socket` is connected to; empty while it is not. */
  #ip = '';
  #resolvedMs = -Infinity;
  #flushing: Promise<void> | null = null;
  /** The current error, and whether there was one since the last flush. */
  #fault: string | null = null;
  #failed = false;
  #toldTooLong = false;
  #closed = false;

  constructor(given: string | StatsdSettings, source: StatsdSource) {
    const settings: StatsdSettings = typeof given === 'string' ? { address: given } : given;
    this.#source = source;
    this.#settings = settings;
    const { prefix = 'cordwood', tags = false, intervalMs = INTERVAL_MS } = settings;
    this.#format = { prefix, tags: tags ? { node: source.node.id } : null };
    this.#timer = setInterval(() => void this.flush(), intervalMs).unref();
    this.#stopFindings = source.node.addFindings(() =>
      this.#fault === null ? [] : [info('node', 'SETUP', `metrics do not reach StatsD: ${this.#fault}`)],
    );
  }

  /**
   * Sends everything that was counted since the last flush. Never rejects, because the node does not depend on the
   * daemon.
   */
  flush(): Promise<void> {
    this.#flushing ??= this.#flush()
      .catch((error: unknown) => this.#onFault(error))
      .finally(() => (this.#flushing = null));
    return this.#flushing;
  }

  /** Sends the last numbers, and closes the socket. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#stopFindings();
    // A name server that does not answer must not prevent the node from stopping.
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise((resolve) => (timer = setTimeout(resolve, CLOSE_MS)));
    await Promise.race([this.#flushing?.then(() => this.flush()) ?? this.flush(), late]);
    clearTimeout(timer);
    this.#closed = true;
    this.#socket?.close();
    this.#socket = null;
  }

  async #flush(): Promise<void> {
    // If the daemon's port refused the last flush, that has been reported by now.
    if (!this.#failed && this.#fault !== null) {
      this.#fault = null;
      this.#log('info', {}, 'metrics reach StatsD again');
    }
    this.#failed = false;
    const socket = await this.#connected();
    // The metrics are read only now, so that nothing is lost if there is no address.
    const datagrams = this.#datagrams();
    await Promise.all(datagrams.map((datagram) => this.#send(socket, datagram)));
  }

  #datagrams(): string[] {
    const { node, server } = this.#source;
    const lines = new StatsdLines(this.#format, this.#totals);
    const metrics = node.metrics();
    describeNode(lines, metrics, server);
    const work = workMonitorOf(node);
    if (work !== undefined) {
      const survey = work.survey();
      describeWork(lines, survey);
      lines.memory.lookUpAbsent(
        'queue',
        absentWork(survey, (namespace) => work.isComplete(namespace)),
      );
    }
    describeMachine(lines, metrics);
    describeServer(lines, server);
    if (lines.tooLong.length > 0 && !this.#toldTooLong) {
      this.#toldTooLong = true;
      this.#log(
        'warn',
        { names: lines.tooLong.slice(0, 3) },
        'metrics with long names are not sent to StatsD',
      );
    }
    return lines.datagrams();
  }

  #send(socket: Socket, datagram: string): Promise<void> {
    return new Promise((resolve) => {
      socket.send(datagram, (error) => {
        if (error) this.#onFault(error);
        resolve();
      });
    });
  }

  /** Returns a socket that is connected to the daemon's current address. */
  async #connected(): Promise<Socket> {
    if (this.#socket !== null && performance.now() - this.#resolvedMs < RESOLVE_EVERY_MS) return this.#socket;
    const { host, port } = parseAddress(this.#settings.address, { port: STATSD_PORT });
    const { address, family } = await lookup(host);
    if (this.#closed) throw new Error('closed');
    if (this.#socket !== null && address === this.#ip) {
      this.#resolvedMs = performance.now();
      return this.#socket;
    }
    this.#socket?.close();
    const socket = createSocket(family === 6 ? 'udp6' : 'udp4').unref();
    // A closed port is reported only to connected sockets, and only with the next datagram.
    this.#socket = socket;
    this.#ip = '';
    socket.on('error', (error) => this.#onFault(error)).connect(port, address);
    await once(socket, 'connect');
    this.#ip = address;
    this.#resolvedMs = performance.now();
    return socket;
  }

  #onFault(error: unknown): void {
    this.#failed = true;
    const fault = messageOf(error);
    if (this.#fault === null) this.#log('warn', { fault }, 'metrics do not reach StatsD');
    this.#fault = fault;
  }

  #log(level: 'info' | 'warn', fields: object, message: string): void {
    const { logger } = this.#source;
    if (logger === undefined || this.#closed) return;
    isolated(() => logger[level]({ statsd: this.#settings.address, ...fields }, message));
  }
}
