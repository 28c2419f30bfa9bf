import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import type { DiskCounters } from '../../support/probes/disk-counters.ts';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { type Contestant, type LoadFigures, Meter } from '../contestant.ts';

const NODES = 3;
const LEADER_TIMEOUT_MS = 20_000;

/**
 * A program with an embedded node of another Raft library. It prints `leads` when its node does. For each line
 * `<outstanding> <value bytes> <warm s> <measured s>`, it then makes this load, and prints `begin`, `end` and one line
 * of JSON, a `LoadFigures`.
 */
export interface EmbeddedPeer {
  readonly name: string;
  readonly terms: string;
  readonly program: string;
  /** Returns the arguments of a node: its place in `addresses`, and a directory of its own. */
  readonly args: (place: number, addresses: readonly string[], directory: string) => readonly string[];
}

/** Starts three processes. The load runs inside the leader's process. */
export async function startEmbedded(
  peer: EmbeddedPeer,
  directory: string,
  disk: DiskCounters,
): Promise<Contestant> {
  const { name, terms } = peer;
  const addresses = (await freePorts(NODES)).map((port) => `127.0.0.1:${port}`);
  const nodes = addresses.map((_, place) => {
    const own = path.join(directory, `node-${place}`);
    mkdirSync(own, { recursive: true });
    return new PeerNode(name, peer.program, peer.args(place, addresses, own));
  });
  const leader = await firstLeader(name, nodes);
  const pids = nodes.map(({ pid }) => pid);
  return {
    name,
    terms,
    measure: async (spec) => {
      if (spec.operation !== 'push' && spec.operation !== 'many') return null;
      const meter = new Meter(disk, pids);
      // The leader's process also makes the load, so its resources are counted only once, with those of the nodes.
      const figures = await leader.load(
        [spec.outstanding, spec.valueBytes, spec.warmS, spec.measureS].join(' '),
        meter,
      );
      return meter.point(name, spec, { ...figures, cpuMs: 0 });
    },
    stop: async () => {
      await Promise.all(nodes.map((node) => node.kill()));
    },
  };
}

class PeerNode {
  onLeads: () => void = () => undefined;
  readonly #name: string;
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;
  #onLine: (line: string) => void = () => undefined;

  constructor(name: string, program: string, args: readonly string[]) {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    const kill = (): void => void child.kill('SIGKILL');
    process.on('exit', kill);
    this.#name = name;
    this.#child = child;
    this.#gone = new Promise((resolve) => {
      child.once('exit', () => {
        process.off('exit', kill);
        this.#onLine('');
        resolve();
      });
    });
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (line === 'leads') this.onLeads();
      else this.#onLine(line);
    });
  }

  get pid(): number {
    return this.#child.pid!;
  }

  load(job: string, meter: Meter): Promise<LoadFigures> {
    return new Promise((resolve, reject) => {
      this.#onLine = (line) => {
        if (line === 'begin') meter.begin();
        else if (line === 'end') meter.end();
        else if (line === '') reject(new Error(`${this.#name} ended without a result`));
        else resolve(JSON.parse(line) as LoadFigures);
      };
      this.#child.stdin!.write(`${job}\n`);
    });
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#gone;
  }
}

function firstLeader(name: string, nodes: readonly PeerNode[]): Promise<PeerNode> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`${name} has no leader`)), LEADER_TIMEOUT_MS);
    for (const node of nodes) {
      node.onLeads = () => {
        clearTimeout(timer);
        resolve(node);
      };
    }
  });
}
