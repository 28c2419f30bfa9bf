import type { Overview, OverviewNode } from '../../../../lib/server/overview/overview.ts';

/** 200 characters without a place for a line break. */
const LONG: string = 'x'.repeat(200);

function node(id: number, more: Partial<OverviewNode> = {}): OverviewNode {
  return {
    id,
    address: `10.0.0.${id}:12379`,
    clientAddress: `10.0.0.${id}:12380`,
    role: 'follower',
    voter: true,
    zone: LONG,
    reachable: true,
    reachedBy: [1, 2, 3].filter((other) => other !== id),
    heardMs: 100,
    behindEntries: 0,
    behindMs: 0,
    diskFreeBytes: 9e12,
    diskUsedBytes: 3e8,
    paging: { pagedBytes: 10 * 2 ** 30, cacheBytes: 100 * 2 ** 20, cacheMisses: 512 },
    syncMs: 1,
    version: '0.1.0',
    certificateUntil: Date.now() + 2e9,
    startedAt: 0,
    quarantine: null,
    ...more,
  };
}

/** An overview in which as much as possible is wrong, and every text is long or looks like HTML. */
export function badDay(): Overview {
  const time = Date.now();
  const finding = {
    node: 1,
    since: time - 5e4,
    code: 'PEER_DOWN',
    message: `node 4 is gone: <b>${LONG}</b>`,
    steps: ['Look.', LONG],
  };
  return {
    node: 1,
    time,
    cluster: { id: 'c', name: `<i>${LONG}</i>`, leader: null, term: 9, configIndex: 1, changing: true },
    health: {
      level: 'problem',
      sentence: 'No leader is known',
      canWrite: false,
      canRead: false,
      since: time - 5e4,
    },
    findings: [
      { ...finding, level: 'problem', about: 4, command: `cordwood explain --addr ${LONG}` },
      { ...finding, level: 'warning' },
      { ...finding, level: 'info' },
    ],
    nodes: [
      node(1, { heardMs: 0 }),
      node(2, { role: 'candidate', certificateUntil: time - 1, behindEntries: 123_456_789, behindMs: 1e7 }),
      node(3, { quarantine: LONG, clientAddress: LONG }),
      node(4, { reachable: false, reachedBy: [], heardMs: null, clientAddress: 'javascript:alert(1)//' }),
    ],
    quorum: {
      copies: 3,
      zones: 2,
      isMajority: true,
      votes: 3,
      answers: 3,
      mayFail: 1,
      mayFailBesidesLeader: 1,
      text: LONG,
    },
    mayFail: { voters: 0, besidesLeader: 0, text: 'none may fail' },
    events: Array.from({ length: 20 }, (_, i) => ({
      time: time - i * 1e7,
      node: 1,
      kind: 'leader',
      text: LONG,
      times: i + 1,
    })),
    clients: {
      plain: 1,
      tls: 1,
      anonymous: 1,
      busiest: [true, false].map((tls) => ({
        identity: LONG,
        address: 'fd00:1111:2222:3333:4444:5555:6666:7777',
        protocol: 'binary',
        via: 'certificate',
        tls,
        connections: 1,
        perSecond: 1_234_567,
        heldBack: true,
      })),
      more: 1_000,
    },
  };
}
