import { spawn } from 'node:child_process';
import { busiestConnection, dropPackets } from './hosts.ts';

export interface Target {
  readonly leader: number;
  readonly leaderPid: number;
  /** One of the two hosts that receive HTTP requests. */
  readonly follower: number;
  /** See `System.syncCalls`. */
  readonly syncCalls: string;
}

export interface Fault {
  readonly title: string;
  /** The size of the values, if the usual small ones would not meet the fault. */
  readonly valueBytes?: number;
  /** Returns a function that ends the fault. */
  start(target: Target): () => void;
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  partition: {
    title: 'the leader is partitioned from its peers',
    start: ({ leader }) => dropPackets(leader),
  },
  mtu: {
    title: "the leader's links drop full-sized packets",
    valueBytes: 2000,
    start: ({ leader }) => dropPackets(leader, 'ip length > 1400'),
  },
  loss: {
    title: "the leader's links lose 15 % of the packets",
    start: ({ leader }) => dropPackets(leader, 'numgen random mod 100 < 15'),
  },
  connection: {
    title: "the follower's data connection goes silent",
    start: ({ leader, follower }) => {
      const { local, remote } = busiestConnection(leader, follower);
      return dropPackets(
        leader,
        `tcp sport ${local} tcp dport ${remote}`,
        `tcp sport ${remote} tcp dport ${local}`,
      );
    },
  },
  'slow-disk': {
    title: "the leader's disk takes 300 ms for each fsync",
    start: (target) => delaySyncs(target, 300),
  },
  'hung-disk': {
    title: "the leader's disk hangs",
    start: (target) => delaySyncs(target, 3_600_000),
  },
};

/** A tracer can delay the system calls of a process that is already running, in any language. */
function delaySyncs({ leaderPid, syncCalls }: Target, ms: number): () => void {
  const delay = [`--trace=${syncCalls}`, `--inject=${syncCalls}:delay_enter=${ms}ms`];
  const tracer = spawn('strace', ['-f', '-qq', '--output=/dev/null', `--attach=${leaderPid}`, ...delay], {
    stdio: 'inherit',
  });
  return () => {
    if (tracer.exitCode !== null) throw new Error('strace ended early, so the disk was not slow');
    tracer.kill('SIGKILL');
  };
}
