// @shares-process
import t from '../../../support/tap.ts';
import {
  cgroupLimitBytes,
  cgroupUsedBytes,
  oldGenerationBytes,
} from '../../../../lib/node/0-base/process-memory/memory-limits.ts';

const MIB = 1 << 20;
const UNLIMITED = '9223372036854771712\n';

function limitWith(own: string, files: Record<string, string | number>): number | null {
  return cgroupLimitBytes((path) =>
    path === '/proc/self/cgroup' ? own : (files[path.replace('/sys/fs/cgroup/', '')]?.toString() ?? null),
  );
}

t.test('the limit is the lowest of a cgroup and its ancestors', async (t) => {
  const own = { 'task/app/memory.max': 'max\n', 'task/app/memory.high': 'max\n' };
  t.equal(limitWith('0::/task/app\n', own), Infinity);
  t.equal(limitWith('0::/task/app\n', { ...own, 'task/memory.max': 512 * MIB }), 512 * MIB);
  t.equal(limitWith('0::/task/app\n', { 'task/app/memory.max': MIB, 'task/memory.max': 2 * MIB }), MIB);
  t.equal(limitWith('0::/\n', { 'memory.max': 2 * MIB, 'memory.high': MIB }), MIB);
  t.equal(limitWith('0::/../other\n', { 'memory.max': MIB }), MIB);
  t.equal(limitWith('0::/task\n', {}), null);
  t.equal(limitWith('', { 'memory.max': MIB }), null);
});

t.test('a reservation is no limit', async (t) => {
  t.equal(limitWith('0::/\n', { 'memory.max': 'max', 'memory.low': MIB, 'memory.min': MIB }), Infinity);
  const v1 = { 'memory/memory.limit_in_bytes': 512 * MIB, 'memory/memory.soft_limit_in_bytes': MIB };
  t.equal(limitWith('4:memory:/docker/1f\n3:cpu,cpuacct:/docker/1f\n0::/\n', v1), 512 * MIB);
});

t.test('in cgroup v1, the limit of an ancestor counts even if a container cannot see it', async (t) => {
  const files = {
    'memory/memory.limit_in_bytes': UNLIMITED,
    'memory/memory.stat': `cache 0\nhierarchical_memory_limit ${300 * MIB}\n`,
  };
  t.equal(limitWith('7:hugetlb,memory:/ecs/task/app\n', files), 300 * MIB);
});

t.test('the young generation does not count as room for data', async (t) => {
  const old = (totalMib: number, flags: string): number => oldGenerationBytes(totalMib * MIB, flags) / MIB;
  t.equal(old(4288, ''), 4096);
  t.equal(old(320, '--max-old-space-size=128'), 128);
  t.equal(old(320, '--max-old-space-size=999 --max_old_space_size=128'), 128, 'the last flag counts');
  t.equal(old(704, '--max-semi-space-size=50'), 512);
  t.equal(old(320, '--max-old-space-size-percentage=5'), 128);
  t.ok(old(259, '') > 200 && old(259, '') <= 256, 'a small container has a small young generation');
});

t.test('what counts is what the kernel cannot reclaim, in the group that has the limit', async (t) => {
  const usedIn = (files: Record<string, string>): number | null =>
    cgroupUsedBytes((path) => files[path] ?? null, 2 ** 30);
  const second = {
    '/proc/self/cgroup': '0::/pod/app\n',
    '/sys/fs/cgroup/pod/app/memory.max': 'max\n',
    '/sys/fs/cgroup/pod/app/memory.stat': 'anon 1\n',
    '/sys/fs/cgroup/pod/memory.stat': 'anon 100\nfile 5000\nshmem 20\nanon_thp 64\n',
  };
  t.equal(usedIn(second), null);
  t.equal(usedIn({ ...second, '/sys/fs/cgroup/pod/memory.max': '9000\n' }), 120);
  const first = {
    '/proc/self/cgroup': '4:memory:/app\n',
    '/sys/fs/cgroup/memory/memory.limit_in_bytes': '9000\n',
    '/sys/fs/cgroup/memory/memory.stat': 'cache 5000\nrss 50\nshmem 7\ntotal_rss 100\ntotal_shmem 20\n',
  };
  t.equal(usedIn(first), 120);
});
